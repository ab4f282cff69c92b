"""The reader of the history and the repository, from which the evidence about one build is gathered."""

from collections.abc import Collection, Iterable, Iterator, Sequence
from functools import cache, cached_property, partial
from pathlib import Path
from typing import Final

from msgspec import structs

from meshkit_chaos.base.git import directory_in_repository, git_output
from meshkit_chaos.base.logs import logger
from meshkit_chaos.environments.tested_files.checkout import Checkout
from meshkit_chaos.environments.tested_files.content import read_content
from meshkit_chaos.gate.decision.evidence import LOOKBACK
from meshkit_chaos.gate.decision.voids import without_voided
from meshkit_chaos.gate.evidence.branches import Branches
from meshkit_chaos.gate.evidence.commits import build_ancestry_check, commit_date, full_hash, with_git_details
from meshkit_chaos.gate.evidence.records import RecordedBranch, Records, open_records
from meshkit_chaos.gate.evidence.scenarios import GitScenarios
from meshkit_chaos.gate.policy.model import Policy
from meshkit_chaos.gate.policy.required import LimitSource, Obstacle, RequiredTests
from meshkit_chaos.gate.subject import Subject
from meshkit_chaos.history.files.bundles import commit_key
from meshkit_chaos.history.model import HistoryReader, PastScenario, ResultQuery
from meshkit_chaos.history.stores.folder import Store
from meshkit_chaos.history.timeline import commit_hash_of, is_same_commit, short_branch
from meshkit_chaos.history.views.renames import related_ids
from meshkit_chaos.verdict.tested_files import Content
lazy from meshkit_chaos.history.store import History

MAX_DIGEST_RESULTS: Final = 30
"""The number of newest results, per scenario and cluster, that are searched for digests."""
MAX_OLD_FAILURES: Final = 10
"""The number of failures before ``LOOKBACK``, per scenario and cluster, that are searched too."""
_FULL_HASH_LENGTH: Final = 40
_KEPT_ANSWERS: Final = 256
_RECENT_COMMITS: Final = 30
"""How many of the newest tested commits show whether builds come from this repository."""


class Sources:
    """The history and the repository, as seen for one build. Paths in its results start at the repository's root.

    With ``policy_ref``, that ref is trusted. Without it, the build's own commit and the protected branch's newest runs stand
    in. Without a ``checkout``, only the history is read. Without the history's ``store``, no run is announced. The runs
    whose ids are in ``voided`` are left out.
    """

    def __init__(
        self,
        reader: HistoryReader,
        policy: Policy,
        subject: Subject,
        *,
        now: int,
        records: Records = Records(),  # noqa: B008  # the value is frozen
        checkout: Checkout | None = None,
        policy_ref: str | None = None,
        store: Store | None = None,
        voided: Collection[str] = (),
    ) -> None:
        self.reader, self.policy, self.now, self.records = reader, policy, now, records
        self.checkout, self.policy_ref, self.store = checkout, policy_ref, store
        self._voided, self.voids_used = voided, set[str]()
        self._loaded: dict[str, tuple[PastScenario, ...]] = {}
        self.directory = directory_in_repository(Path()) if checkout else ""
        self.is_ancestor = build_ancestry_check(checkout.root) if checkout else lambda _commit, _other: False
        self._since = now - max(LOOKBACK.ns, 0, *(one.fresh.ns for one in policy.requirements))
        self._pruned = self._without_voided(self._from_root(reader.pruned_failures()))
        subject = with_git_details(subject, checkout.root) if checkout else subject
        named = self._load_named_results(subject)
        if not subject.commit and (commit := self._infer_commit(subject, named)):
            subject = structs.replace(subject, pairs=subject.pairs | {"commit": commit}, inferred=True)
            subject = with_git_details(subject, checkout.root) if checkout else subject
            named = self._load_named_results(subject)
        labels = self._name_branches(subject, [one for one in named if subject.tested_by(one)])
        self.limits = self._find_limit_source(subject, labels)
        self.git = GitScenarios(checkout, policy, self.limits, subject.full_hash) if checkout and self.limits.commit else None
        self.subject = structs.replace(subject, branches=tuple(dict.fromkeys(filter(None, (self.limits.branch, *labels)))))
        self._read_content = cache(partial(read_content, checkout)) if checkout and policy.match == "commit" else None
        others = self._load_same_content()
        self.subject = structs.replace(self.subject, same_content=frozenset(result.invocation for result in others))
        self.candidates = newest_first((*self._of_project(named), *others))
        """The results that have the build's commit label, its content or some of its digests, newest first."""

    @cached_property
    def commits(self) -> tuple[str, ...]:
        """The build's commit, and the labels of the other tested commits that have its content."""
        labels = (result.subject["commit"] for result in self.candidates if result.invocation in self.subject.same_content)
        return tuple(dict.fromkeys(filter(None, (self.subject.commit, self.subject.full_hash, *labels))))

    def content_like(self, result: PastScenario) -> Content | None:
        """Return the build's content in the scope of a result, if the two can be compared."""
        build, tested = self.subject.full_hash, result.context.content
        return self._read_content(build, tested.scope) if self._read_content and build and tested else None

    def has_content_of(self, result: PastScenario) -> bool:
        """Return whether a result's commit has the build's content, even if this clone lacks that commit (rule 1)."""
        own, tested = self.content_like(result), result.context.content
        return own is not None and tested is not None and own.system == tested.system

    def is_same_build(self, commit: str) -> bool:
        """Return whether a commit or tree has the build's content, in the scope of any of the build's results."""
        if any(is_same_commit(commit, own) for own in self.commits):
            return True
        if not (self._read_content and self.checkout and self.checkout.resolve(commit, "tree")):
            return False
        contents = set(filter(None, map(self.content_like, self.candidates)))
        return any(self._read_content(commit, own.scope).system == own.system for own in contents)

    def has_commit_key(self, key: str) -> bool:
        """Return whether the ``commit_key`` in the name of an unreadable file may stand for this build."""
        if key in map(commit_key, (*self.commits, *self.subject.movable)):
            return True
        known = git_output(self.checkout.root, "rev-list", "--all", "HEAD").split() if self.checkout else ()
        return any(commit_key(commit) == key and self.is_same_build(commit) for commit in known)

    @cached_property
    def required(self) -> RequiredTests:
        """What git requires."""
        return self.git.required if self.git else RequiredTests()

    @cached_property
    def recorded_branch(self) -> RecordedBranch:
        """The newest runs of the build's branch if that is protected, and otherwise those of the default branch."""
        own = self.limits.branch
        return RecordedBranch(self.reader, self.records, (own,) if own and self.policy.protects(own) else self.policy.trunks)

    @cached_property
    def known(self) -> tuple[PastScenario, ...]:
        """The newest result of every scenario, without its runs."""
        return self._of_project(self._from_root(self.reader.known()))

    @cached_property
    def other_ids(self) -> dict[str, tuple[str, ...]]:
        """The earlier and later ids of each renamed scenario."""
        defined = (one.labels for one in self.required.defined)
        labels = (*self.known, *self.candidates, *self._pruned, *defined, *self.required.renamed)
        return related_ids((*labels, *self._find_undeclared_renames(related_ids(labels))))

    @cached_property
    def obstacle(self) -> Obstacle | None:
        """Why the clone cannot show what the build requires."""
        if self.limits.obstacle or not (self.checkout and self.policy_ref and self.required.defined) or self.subject.full_hash:
            return self.limits.obstacle
        tested = list(dict.fromkeys(one.subject.get("commit", "") for one in self.reader.invocations()))
        branches = Branches(self.policy, self.policy_ref, self.checkout.root)
        return branches.explain_unknown_commit(self.subject.commit, tested[:_RECENT_COMMITS])

    def is_in_git(self, result: PastScenario) -> bool:
        """Return whether git says if a result's scenario is required. It does not for a generated file or a submodule."""
        ids = (result.scenario, *self.other_ids.get(result.scenario, ()))
        return any(map(self.required.variants, ids)) or bool(self.git and self.git.was_ever_tracked(result.context.file))

    def ids_of(self, scenario: str) -> tuple[str, ...]:
        """Return a scenario's ids. An id that another required scenario has now belongs to that scenario."""
        return scenario, *(name for name in self.other_ids.get(scenario, ()) if not self.required.variants(name))

    def is_voided(self, name: str) -> bool:
        """Return whether two people have voided an id, and remember that for the decision's notes."""
        if is_voided := name in self._voided:
            self.voids_used.add(name)
        return is_voided

    def load(self, query: ResultQuery) -> tuple[PastScenario, ...]:
        """Query the project's results, without the voided runs."""
        return self._without_voided(self.load_stored(query))

    def load_stored(self, query: ResultQuery) -> tuple[PastScenario, ...]:
        """Query the project's results. Recent answers are kept, because a decision, its bounds and its advice share them."""
        if (key := repr(query)) not in self._loaded:
            if len(self._loaded) >= _KEPT_ANSWERS:
                self._loaded.clear()
            self._loaded[key] = self._of_project(self._from_root(self.reader.results(query)))
        return self._loaded[key]

    def load_failures(self, scenarios: Sequence[str]) -> tuple[PastScenario, ...]:
        """Load the failures of any build that may have the same system, newest first. Pruning removes none of them."""
        query = ResultQuery(scenarios=tuple(scenarios), verdicts=("fail",), invalidated=True)
        since = min((self._since, *(one.at - LOOKBACK.ns for one in self.candidates)))
        older = structs.replace(query, before=since, newest=MAX_OLD_FAILURES * self.policy.cluster_count)
        found = (*self.load(structs.replace(query, since=since)), *self.load(older)) if scenarios else ()
        return newest_first((*found, *(one for one in self._of_project(self._pruned) if one.scenario in scenarios)))

    def is_pruned(self, result: PastScenario) -> bool:
        return any((one.invocation, one.scenario) == (result.invocation, result.scenario) for one in self._pruned)

    def is_earlier(self, result: PastScenario) -> bool:
        """Return whether a result is of a build that this one was made from (rule 7).

        Where git lacks a commit, the builds of a branch are taken to be in the order of their first results.
        """
        if self.subject.is_concerned_by(result):
            return False
        commit, build = commit_hash_of(result), self.subject.full_hash
        if self.is_ancestor(commit, build):
            return True
        if (self.checkout and build and self.checkout.resolve(commit)) or result.at >= self._first_tested:
            return False
        own, branch = self.limits.branch, short_branch(result.subject.get("branch", ""))
        if build and commit and not self.policy.protects(branch):
            return True  # a deleted branch may have been merged
        is_release = self.policy.protects(own) and own not in self.policy.default_branches
        return branch == own or (not is_release and (branch in ("", *self.policy.default_branches)))

    @cached_property
    def _first_tested(self) -> int:
        return min((one.at for one in self.candidates if self.subject.tested_by(one)), default=self.now)

    def _find_undeclared_renames(self, linked: dict[str, tuple[str, ...]]) -> Iterator[PastScenario]:
        """A new scenario with the steps of one that failed and is gone is that scenario, even without ``was`` (rule 5)."""
        if (git := self.git) is None:
            return
        ids = (one.scenario for one in self.known)
        gone = [name for name in ids if not any(map(self.required.variants, (name, *linked.get(name, ()))))]
        for name, failure in {one.scenario: one for one in reversed(self.load_failures(gone))}.items():
            if (record := self.records.recorded(failure.invocation)) and (ran := record.scenarios.get(name)):
                beside = {*record.scenarios, *(one.scenario.id for one in git.scenarios_at(commit_hash_of(failure)))}
                new = (
                    one
                    for one in self.required.defined
                    if beside.isdisjoint((one.scenario.id, *linked.get(one.scenario.id, ())))
                )
                yield from (structs.replace(one.labels, was=name) for one in new if one.scenario.steps == ran.steps)

    def _from_root(self, results: Iterable[PastScenario]) -> tuple[PastScenario, ...]:
        """Rebase the paths of results. One that does not record its directory is taken to have run in this one."""
        if not self.directory:
            return tuple(results)
        placed = ((one, structs.replace(one.context, directory=one.context.directory or self.directory)) for one in results)
        return tuple(structs.replace(one, context=context.seen_from(".")) for one, context in placed)

    def _without_voided(self, results: Sequence[PastScenario]) -> tuple[PastScenario, ...]:
        ids = (name for result in results for name in (result.invocation, *(run.run for run in result.runs)))
        voided = set(filter(self.is_voided, ids)) if self._voided else ()
        return tuple(filter(None, (without_voided(result, voided) for result in results)) if voided else results)

    def _of_project(self, results: Iterable[PastScenario]) -> tuple[PastScenario, ...]:
        return tuple(one for one in results if not (self.git and self.git.is_foreign(one)))

    def _load_named_results(self, subject: Subject) -> tuple[PastScenario, ...]:
        is_short = subject.commit and not subject.full_hash and len(subject.commit) < _FULL_HASH_LENGTH
        stored = {one.subject.get("commit", "") for one in self.reader.invocations()} if is_short else set[str]()
        queries = [ResultQuery(subject={"commit": name}, invalidated=True) for name in subject.commit_spellings(stored)]
        if subject.all_digests:
            queries += [
                ResultQuery(since=self._since, newest=MAX_DIGEST_RESULTS * self.policy.cluster_count, invalidated=True),
                ResultQuery(verdicts=("fail",), invalidated=True),
            ]
        results = self._from_root(one for query in queries for one in self.reader.results(query))
        found = (*self._without_voided(results), *self._pruned)
        digests = set(subject.all_digests)
        return newest_first(
            one
            for one in found
            if subject.is_label_of(one)
            or one.subject.get("commit") in subject.movable
            or any(digests.intersection(run.binaries.values()) for run in one.runs)
        )

    def _load_same_content(self) -> list[PastScenario]:
        """Load the recent results of the other commits that have the build's content."""
        if not (self._read_content and self.subject.full_hash):
            return []
        # An invocation's results share their content, so only the first one of each is examined.
        firsts = {invocation.announced[0] for invocation in self.reader.invocations(since=self._since) if invocation.announced}
        query = ResultQuery(since=self._since, invalidated=True)
        samples = self.load_stored(structs.replace(query, scenarios=tuple(sorted(firsts)))) if firsts else ()
        commits = {one.subject["commit"] for one in samples if not self.subject.is_label_of(one) and self.has_content_of(one)}
        found = (self.load(structs.replace(query, subject={"commit": commit})) for commit in commits)
        return [result for results in found for result in results if self.has_content_of(result)]

    def _infer_commit(self, subject: Subject, named: Sequence[PastScenario]) -> str:
        """Return the latest commit at which the digests ran, because only a commit shows a build's branch and scenarios."""
        results = [one for one in named if subject.tested_by(one) and commit_hash_of(one)]
        branch = next(iter(self._name_branches(subject, results)), "")
        commits = dict.fromkeys(map(commit_hash_of, [one for one in results if one.subject.get("branch") == branch] or results))
        return max(commits, key=lambda one: commit_date(one, self.checkout.root) if self.checkout else 0, default="")

    def _name_branches(self, subject: Subject, results: Sequence[PastScenario]) -> list[str]:
        """Return the given branch, and those of the build's results. Digests may have run anywhere, so main comes first."""
        names = [short_branch(one.subject.get("branch", "")) for one in results]
        if not subject.given_commit:
            names.sort(key=lambda name: name not in self.policy.default_branches)
        return list(dict.fromkeys(filter(None, (short_branch(subject.pairs.get("branch", "")), *names))))

    def _find_limit_source(self, subject: Subject, labels: Sequence[str]) -> LimitSource:
        if self.checkout and self.policy_ref:
            return Branches(self.policy, self.policy_ref, self.checkout.root).find_limit_source(subject.full_hash, labels)
        own = subject.full_hash
        return LimitSource(branch=next(iter(labels), ""), ref="the build's commit", commit=own, base=own, trunk=own)


def open_sources(
    history: History,
    reader: HistoryReader,
    policy: Policy,
    subject: Subject,
    *,
    now: int,
    ref: str | None,
    voided: Collection[str] = (),
) -> Sources:
    """Return the sources in a history, read through ``reader``, and in the repository that has the policy's ``ref``."""
    checkout = Checkout.containing(Path(policy.folder) if ref else Path())
    if ref and checkout != Checkout.containing(Path()) and full_hash(subject.commit, Path()):
        logger.warning(
            "warning: the policy is in another repository, so the gate does not read this repository's scenario files; "
            "name each required scenario in the policy"
        )
    records = open_records(history, history.store)
    return Sources(
        reader, policy, subject, now=now, records=records, checkout=checkout, policy_ref=ref, store=history.store, voided=voided
    )


def newest_first(results: Iterable[PastScenario]) -> tuple[PastScenario, ...]:
    """Sort results, and drop duplicates."""
    unique = {(one.invocation, one.scenario): one for one in results}
    return tuple(sorted(unique.values(), key=lambda one: (one.at, one.invocation), reverse=True))
