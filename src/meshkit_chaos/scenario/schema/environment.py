"""The YAML keys that all kinds of environment share, including custom actions and ``upgrade``."""

from collections.abc import Callable
from dataclasses import dataclass
from typing import Annotated, Any, Literal

from pydantic import Discriminator, Field, Tag, model_validator
from pydantic_core import PydanticCustomError

from meshkit_chaos.scenario.environment.model import (
    EnvironmentDescription,
    JoinedTemplate,
    NamedLeverDescription,
    RiskName,
)
from meshkit_chaos.scenario.environment.settings import LAST_RELEASE, UNCHANGED, UpgradeSettings, VersionSettings
from meshkit_chaos.scenario.schema.checks import ArgumentList, CheckText
from meshkit_chaos.scenario.schema.metrics import MetricsText, TlsText
from meshkit_chaos.scenario.schema.processes import Files, Ports, ReadyText, user_key
from meshkit_chaos.scenario.yaml.bindings import as_list_field, build_value
from meshkit_chaos.scenario.yaml.field_types import (
    TAG_PREFIX,
    Identifier,
    Line,
    PositiveDuration,
    Text,
    VariableName,
    Version,
    optional_key,
    required_key,
)
from meshkit_chaos.scenario.yaml.problems import Location
from meshkit_chaos.scenario.yaml.strict_model import StrictModel


class NamedLeverText(StrictModel):
    """A custom action. Run it with ``fault: lever``, which later undoes it, or with ``fault: act`` if it has no ``undo``."""

    do: ArgumentList = required_key(
        "The command that applies the action, as a list of arguments (no shell). May contain templates.",
        examples=[["meshctl", "drain", "${member.name}"]],
    )
    undo: ArgumentList | None = optional_key(
        "The command that undoes the action. It runs whenever `do` was started, so it must be safe to run if there is "
        "nothing to undo.",
        NamedLeverDescription.undo,
        examples=[["meshctl", "undrain", "${member.name}"]],
    )
    check: CheckText = required_key(
        "A check that succeeds only while the action is in effect. For an action without `undo`, a check that succeeds once "
        "the action is complete.",
        examples=[{"command": ["meshctl", "is-drained", "${member.name}"]}],
    )
    within: PositiveDuration | None = optional_key(
        "The timeout for the command, and then again for its check to succeed. The same timeouts apply to the undo.",
        NamedLeverDescription.within,
    )
    simulated: Literal["nothing", "unavailable", "new-leader"] | None = optional_key(
        "The action's effect in a simulated environment, where no command runs: no visible effect, the member stops "
        "responding until the undo, or the member hands over its leadership.",
        NamedLeverDescription.simulated,
    )

    def value(self) -> NamedLeverDescription:
        """Convert these YAML settings to the frozen description of a user-defined action."""
        return build_value(NamedLeverDescription, self, do=self.do, check=self.check.value())


class VersionText(StrictModel):
    """How one version of the members differs from the rest of this file."""

    binaries: dict[Identifier, Line] | None = optional_key(
        "Other paths for entries of `binaries`, relative to this file. May contain variables.",
        examples=[{"node": "releases/1.4/node"}],
    )
    vars: dict[VariableName, Text] | None = optional_key(
        "Other values for entries of `vars`, such as a program or an option that was renamed. May contain variables.",
        examples=[{"etcd": "/usr/bin/etcd"}],
    )
    image: Line | None = optional_key(
        "Another image for the members. If they have different images, it replaces those of the same repository. May contain "
        "variables and, with `release`, `${release.tag}` and `${release.version}`.",
        examples=["example/mesh:1.4"],
    )
    release: Line | None = optional_key(
        "Take the old version from the newest git tag that matches this pattern and builds to another digest. `last` matches "
        "version numbers such as `v1.4.2`.",
        examples=["last", "mesh-v*"],
    )

    def value(self) -> VersionSettings:
        return VersionSettings(
            binaries=self.binaries or {}, vars=self.vars or {}, image=self.image or "", release=self.release or ""
        )


def _old_version_tag(value: Any) -> str | None:
    if isinstance(value, dict):
        return TAG_PREFIX + "version"
    return TAG_PREFIX + "release" if value == "last-release" else None


OldVersionText = Annotated[
    Annotated[Literal["last-release"], Tag(TAG_PREFIX + "release")] | Annotated[VersionText, Tag(TAG_PREFIX + "version")],
    Discriminator(
        _old_version_tag,
        custom_error_type="union",
        custom_error_message="a version is last-release, or a mapping with binaries, image, release or vars",
    ),
]


class UpgradeText(StrictModel):
    """The two versions of the `upgrade` fault. A version that is omitted is the one that the rest of this file describes."""

    old: OldVersionText | None = optional_key(
        "The old version, which is deployed for scenarios with an `upgrade` step. `last-release` is short for "
        "`{release: last}`.",
        alias="from",
        examples=["last-release", {"image": "example/mesh:1.4"}],
    )
    to: VersionText | None = optional_key(
        "The new version. Use it alone for a system that is already running.", examples=[{"image": "example/mesh:1.5"}]
    )

    def value(self) -> UpgradeSettings:
        new = self.to.value() if self.to is not None else UNCHANGED
        if isinstance(self.old, str):
            return UpgradeSettings(old=VersionSettings(release=LAST_RELEASE), new=new)
        return UpgradeSettings(old=self.old.value() if self.old is not None else UNCHANGED, new=new)


MAX_MEMBERS = 200


class CountedMembers(StrictModel):
    """Identical members that are given as a count and a name template, instead of being listed one by one."""

    count: Annotated[int, Field(ge=1, le=MAX_MEMBERS)] = required_key("The number of members.", examples=[3])
    name: Line = required_key("A template for the members' names. `${index}` counts from 1.", examples=["etcd-${index}"])


class MemberText(StrictModel):
    """A member with settings of its own. Keys that it does not set have the values shared by all members."""

    name: Identifier = required_key("The name of the member.")
    command: ArgumentList | None = optional_key("The member's command, instead of the common one.")
    env: dict[VariableName, Text] | None = optional_key(
        "Environment variables for this member, in addition to the common ones."
    )
    files: Files | None = optional_key("Files for this member, in addition to the common ones.")
    ports: Ports | None = optional_key("The member's ports, instead of the common ones.")
    host: Line | None = optional_key(
        "The member's host, instead of the common `host` (only `kind: attached`).", examples=["10.0.0.1"]
    )
    user: Line | None = user_key("this member runs, instead of the common user")


def _members_union_tag(value: Any) -> str | None:
    return TAG_PREFIX + ("counted" if isinstance(value, dict) else "listed") if isinstance(value, dict | list) else None


def _member_union_tag(value: Any) -> str | None:
    """Return the pydantic union tag for one member in a YAML list (a name or a mapping), or None if it is neither."""
    return TAG_PREFIX + ("name" if isinstance(value, str) else "member") if isinstance(value, dict | str) else None


_MEMBER_ERROR = "a member is a name, or a mapping with the key name"
_MEMBERS_ERROR = "members are a mapping with count and name, or a list"
ListedMember = Annotated[
    Annotated[Identifier, Tag(TAG_PREFIX + "name")] | Annotated[MemberText, Tag(TAG_PREFIX + "member")],
    Discriminator(_member_union_tag, custom_error_type="union", custom_error_message=_MEMBER_ERROR),
]
MembersText = Annotated[
    Annotated[CountedMembers, Tag(TAG_PREFIX + "counted")]
    | Annotated[list[ListedMember], Field(min_length=1, max_length=MAX_MEMBERS), Tag(TAG_PREFIX + "listed")],
    Discriminator(_members_union_tag, custom_error_type="union", custom_error_message=_MEMBERS_ERROR),
]


class JoinedText(StrictModel):
    """A string with one item for each member, such as the list of peer addresses that a member is started with."""

    item: Text = required_key(
        "The text to generate for each member. May contain templates.",
        examples=["${member.name}=http://${member.host}:${member.port.peer}"],
    )
    of: Annotated[list[Line], Field(min_length=1)] | None = optional_key(
        "Include only these members, in this order. By default, all members.",
        as_list_field(JoinedTemplate.of),
        examples=[["redis-1"]],
    )
    separator: Text | None = optional_key("The separator between items.", JoinedTemplate.separator)


class SecretText(StrictModel):
    """The source of a secret. The value is read each time it is needed, and is never stored."""

    env: VariableName | None = optional_key("The environment variable that contains the secret.", examples=["MESH_TOKEN"])
    file: Line | None = optional_key(
        "The file that contains the secret, relative to this file. One trailing newline is ignored.",
        examples=["/run/secrets/mesh-token"],
    )

    @model_validator(mode="after")
    def _require_env_or_file(self) -> SecretText:
        """Reject a secret that does not name exactly one source: an environment variable or a file."""
        if (self.env is None) == (self.file is None):
            message = f"expected one of env and file, got {'both' if self.env else 'neither'}"
            raise PydanticCustomError("missing_one", "{said}", {"said": message, "hint": "write {env: MESH_TOKEN}"})
        return self


class EnvironmentText(StrictModel):
    """The keys that environment files of every kind have. Each kind adds its own in a subclass."""

    version: Version = required_key("The version of the file format: 1.")
    extends: Line | None = optional_key(
        "An environment file whose keys this file inherits, relative to this file. Top-level mappings, `clients` and "
        "`dependencies` are merged entry by entry, and other values are replaced. `name` and `class` are not inherited.",
        examples=["etcd-base.yaml"],
    )
    remove: list[Line] | None = optional_key(
        "Inherited keys to leave out, each as `KEY` or `KEY.ENTRY`.", examples=[["metrics", "roles.leader"]]
    )
    abstract: bool | None = optional_key(
        "Set to `true` in a file that is only a base for other files. Such a file may lack required keys.", default=False
    )
    name: Identifier = required_key("The name of the environment.", examples=["etcd-lab"])
    kind: str = required_key("The kind of environment, which determines how members are run.")
    class_name: Identifier | None = optional_key(
        "The environment class. Runs are comparable if their environments have the same class. The default is the "
        "environment's name. Results record the class with a suffix that reflects the environment's kind, size and platform.",
        alias="class",
    )
    vars: dict[VariableName, Text] | None = optional_key(
        "Variables and their default values. Refer to them as `${var.NAME}`, and set them with `--var NAME=VALUE`. A "
        "value may contain `${secret.NAME}`, and the variable is then valid only where a secret is.",
        EnvironmentDescription.vars,
        examples=[{"etcd": "etcd"}],
    )
    members: MembersText = required_key(
        "The members (nodes) of the system under test.", examples=[{"count": 3, "name": "etcd-${index}"}]
    )
    ports: Ports | None = optional_key(
        "The names of the ports that each member needs. Refer to them as `${member.port.NAME}`. For an attached system, give "
        "their numbers too. Local processes get free ports, so `kind: process` takes names only.",
        examples=[["client", "peer"], {"client": 2379}],
    )
    env: dict[VariableName, Text] | None = optional_key(
        "Environment variables for each member or, for an attached system, for its commands. May contain templates."
    )
    secrets: dict[VariableName, SecretText] | None = optional_key(
        "Secret values, which are redacted from all output. Refer to them as `${secret.NAME}` in `env`, `command`, `do` and "
        "checks.",
        examples=[{"TOKEN": {"env": "MESH_TOKEN"}}],
    )
    redact: dict[Line, bool] | None = optional_key(
        "Names of variables, headers, options, labels and logged fields: `true` redacts the value as a credential, and `false` "
        "exempts a name that only looks like one.",
        examples=[{"LICENSE": True, "partition_key": False}],
    )
    joined: dict[Identifier, JoinedText] | None = optional_key(
        "Strings that are built from all members, such as a list of peer URLs. Refer to them as `${joined.NAME}`."
    )
    ready: ReadyText | None = optional_key("The readiness check of a member.")
    roles: dict[Identifier, CheckText] | None = optional_key(
        "Roles such as leader, each with a check. A member has a role if that check succeeds on it."
    )
    metrics: MetricsText | None = optional_key("Where to read the members' metrics.")
    tls: TlsText | None = optional_key(
        "TLS settings for connections to members: metrics, probes, role checks and readiness checks. By default, the "
        "system's certificate authorities are trusted, or those in `SSL_CERT_FILE`.",
        examples=[{"ca": "certificates/ca.pem"}],
    )
    named_levers: dict[Identifier, NamedLeverText] | None = optional_key(
        "Custom actions, by name, for the faults `lever` and `act`. They run only with `--allow-commands`.",
        examples=[
            {
                "switchover": {
                    "do": ["meshctl", "step-down", "${member.name}"],
                    "check": {"command": ["meshctl", "is-follower", "${member.name}"]},
                }
            }
        ],
    )
    upgrade: UpgradeText | None = optional_key(
        "The versions for the fault `upgrade` (only kinds `process`, `compose` and `kubernetes`).",
        examples=[{"from": "last-release"}],
    )
    lease: Line | None = optional_key(
        "The name of a lease that every run in this environment must hold. Leases are stored in a history that several "
        "machines share.",
        EnvironmentDescription.lease,
        examples=["staging"],
    )
    may_exit: list[Line] | None = optional_key(
        "The members, dependencies and Compose services that are designed to exit and be restarted, as names or globs. Any "
        "other exit that no fault expects is a crash.",
        examples=[["worker-*"]],
    )
    accept_risks: list[RiskName] | None = optional_key(
        "The risks that only cause a warning, instead of rejecting the run. Each rejection names its risk.",
        examples=[["unmeasured-memory"]],
    )


@dataclass(frozen=True, slots=True, kw_only=True)
class KindFileFormat[KindText: EnvironmentText]:
    """The schema, builder and linter for the environment files of one kind.

    ``summary`` describes the kind in the reference. ``build`` completes the description that all kinds share, which has no
    members yet. ``lint`` reports problems in the result.
    """

    summary: str
    grammar: type[KindText]
    build: Callable[[KindText, EnvironmentDescription], EnvironmentDescription]
    lint: Callable[[KindText, EnvironmentDescription, Location], None]
