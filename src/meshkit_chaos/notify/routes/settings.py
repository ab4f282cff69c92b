"""The settings that channels need too: scenario owners, and the thresholds for grouping, reminders and tickets."""

from msgspec import Struct

from meshkit_chaos.slo import Duration

_DAY = 24 * 3600 * 10**9


class NotifyRules(Struct, frozen=True, kw_only=True):
    """The rules for when to send reminders, group failures, and treat a failure as resolved.

    * ``storm_at``: the number of related causes in one invocation that are reported as one
    * ``digest_every``: the shortest time between two messages about a cause that continues
    * ``close_after``: the number of consecutive clean results that resolve a cause
    * ``reopen_within``: the time in which a resolved cause that returns counts as the same one
    * ``flapping_after``: the number of reopenings after which only a user closes the ticket
    * ``unproven_after``: the number of consecutive inconclusive, invalid or not-run results that are reported like a failure;
      until then only the summary mentions them
    * ``expiring_within``: how long before its expiry an override is reported
    """

    storm_at: int = 3
    digest_every: Duration = Duration(7 * _DAY)
    close_after: int = 3
    reopen_within: Duration = Duration(14 * _DAY)
    flapping_after: int = 2
    unproven_after: int = 3
    expiring_within: Duration = Duration(3 * _DAY)


class Owner(Struct, frozen=True, kw_only=True):
    """A person or team that scenarios name in ``owner:``, with its account in each channel (empty if it has none)."""

    name: str
    slack: str = ""
    github: str = ""
    jira: str = ""
    email: str = ""
    teams: str = ""
