"""Where runs happen: the composition root that turns an environment description into something a plan can run on."""

from __future__ import annotations

import asyncio
import hashlib
import os
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field, replace
from functools import partial
from pathlib import Path
from typing import Final, NotRequired, Protocol, TypedDict, Unpack

from meshkit_chaos.campaign.campaign import RunOf
from meshkit_chaos.clock import Clock, SystemClock
from meshkit_chaos.environments.kinds.driver import EnvironmentRequest, driver_of, refuse_lacking
from meshkit_chaos.environments.logs import LOGS
from meshkit_chaos.environments.permission import NOTHING, Allowed, CommandUse, allowed, commands_in, commands_of, refuse
from meshkit_chaos.environments.protocol import Environment, asked_from
from meshkit_chaos.environments.resolving import platform_name, with_variables
from meshkit_chaos.environments.secrets import HIDES_NOTHING, Redactor, Secrets
from meshkit_chaos.environments.virtual_time import VirtualClock, VirtualTimeLoop, run_virtually
from meshkit_chaos.errors import CannotRun
from meshkit_chaos.execution.metric_sources import annotator_for, connection_for
from meshkit_chaos.execution.reports import prepare_documents
from meshkit_chaos.journal.store import Reader
from meshkit_chaos.measure.annotations import Annotator
from meshkit_chaos.measure.machine import LocalMachine, MachineSource
from meshkit_chaos.measure.sampler import Sampler
from meshkit_chaos.network.clients import refuse_unreadable
from meshkit_chaos.plan import Capabilities, Plan, capabilities_of
from meshkit_chaos.run.engine import CollectLogs
from meshkit_chaos.run.run_process import run_in_process
from meshkit_chaos.run.runner import Order, run_once
from meshkit_chaos.run.watchdog import Then
from meshkit_chaos.scenario.environment import EnvironmentDescription
from meshkit_chaos.scenario.model import Scenario
from meshkit_chaos.slo import Duration

_USUAL_ROUND = Duration(200 * 10**6)


class RunTarget(Protocol):
    """Somewhere a campaign can run. ``execute`` is what the campaign calls for each run."""

    @property
    def description(self) -> EnvironmentDescription: ...
    @property
    def capabilities(self) -> Capabilities: ...
    @property
    def redactor(self) -> Redactor: ...
    def permit(self, scenarios: Sequence[Scenario], *, allow: bool) -> None:
        """Raises CannotRun for commands of the environment or the scenarios that the operator did not allow."""
        ...

    def execute(self, plan: Plan, run: RunOf) -> None: ...
    def close(self) -> None: ...


@dataclass(slots=True, kw_only=True)
class Talk:
    """Who reads the journals of the runs as they are written, and what is said at a second signal."""

    readers: tuple[Reader, ...] = ()
    on_second_signal: Callable[[], None] = field(default=lambda: None)

    def run_in_process(self, work: Callable[[], None], run: RunOf) -> None:
        """Execute a run on real members in a process of its own, and follow it."""
        run_in_process(
            work, run.folder, readers=self.readers, on_second_signal=self.on_second_signal, meanwhile=prepare_documents
        )


def environment_class(description: EnvironmentDescription) -> str:
    """An explicit name plus a digest of kind, member count and platform: runs of one class can be compared."""
    facts = f"{description.kind}/{len(description.members)}/{platform_name()}"
    return f"{description.class_name}-{hashlib.sha256(facts.encode()).hexdigest()[:8]}"


MACHINE: Final = "MESHKIT_CHAOS_MACHINE"


def machine_of(environment: Environment, description: EnvironmentDescription) -> MachineSource | None:
    """Where its members run, if that is here. Of a mesh that others run nobody knows which processes are its own.

    None also where people say that the machine is to excuse nothing: on one that is always busy nothing would ever be decided.
    """
    if os.environ.get(MACHINE) == "ignored":
        return None
    driver = driver_of(description)
    return LocalMachine(driver.pid_finder(environment)) if driver.runs_here(description) else None


def sampler_for(
    plan: Plan,
    environment: Environment,
    clock: Clock,
    annotator: Annotator | None = None,
    *,
    machine: MachineSource | None = None,
) -> Sampler:
    """What a plan measures, in its environment."""
    metrics = plan.environment.metrics
    return Sampler(
        indicators=plan.scenario.indicators,
        members=plan.capabilities.members,
        targets=environment.scrape_targets(),
        every=plan.round_every,
        timeout=metrics.timeout if metrics else _USUAL_ROUND,
        check=environment.check,
        check_from=partial(asked_from, environment),
        clock=clock,
        client=environment.client() if driver_of(plan.environment).needs_own_client(plan.environment) else None,
        tls=(plan.environment.tls, Path(plan.environment.path).parent),
        external=connection_for(plan.environment, environment, clock),
        annotator=annotator,
        machine=machine,
    )


def order_for(plan: Plan, environment: Environment, clock: Clock, run: RunOf, **rest: Unpack[Rest]) -> Order:
    """What is run, with all that the places have in common."""
    annotator = annotator_for(plan.environment, environment, clock)
    machine = machine_of(environment, plan.environment)
    return Order(
        run=run.run,
        plan=plan,
        folder=run.folder,
        environment=environment,
        environment_class=environment_class(plan.environment),
        subject=run.subject,
        repeat=run.repeat,
        make_sampler=lambda: sampler_for(plan, environment, clock, annotator, machine=machine),
        readers=(annotator.read,) if annotator is not None else (),
        watched=driver_of(plan.environment).watched,
        **rest,
    )


class Rest(TypedDict):
    """What differs between the places."""

    deployed: bool
    environment_id: str
    environment_folder: str
    collect_logs: NotRequired[CollectLogs]
    redactor: NotRequired[Redactor]
    leases: NotRequired[tuple[int, ...]]
    then: NotRequired[Then]


class DeployedPlace:
    """Each run deploys its own mesh, and nothing of it is left afterwards.

    ``refusal``: why nothing can be deployed; every run is then announced, not begun, and recorded with that reason.
    """

    def __init__(
        self, description: EnvironmentDescription, given: dict[str, str], talk: Talk, *, refusal: CannotRun | None = None
    ) -> None:
        self.description = with_variables(description, given)  # a wrong --var is an error before anything starts
        self.capabilities = capabilities_of(description)
        self._given = given
        self._talk = talk
        self._refusal = refusal
        self._possible = False
        self._may_run: Allowed = NOTHING
        refuse_unreadable(description.tls, Path(description.path).parent)
        secrets = Secrets.of(description)
        secrets.refuse_missing()
        self.redactor = secrets.redactor

    def permit(self, scenarios: Sequence[Scenario], *, allow: bool) -> None:
        self._may_run = permitted((*commands_of(self.description, pulled_by=scenarios), *commands_in(scenarios)), allow=allow)

    def execute(self, plan: Plan, run: RunOf) -> None:
        if self._refusal is not None:
            raise self._refusal
        driver = driver_of(self.description)
        if not self._possible:
            driver.refuse_impossible(self.description)
            self._possible = True
        refuse_lacking(plan)
        self._talk.run_in_process(partial(self._run, plan, run), run)

    def _run(self, plan: Plan, run: RunOf) -> None:
        driver, clock = driver_of(self.description), SystemClock()
        request = _request(self.description, run, given=self._given, may_run=self._may_run)
        environment = driver.planned(replace(request, plan=plan))
        order = order_for(
            plan,
            environment,
            clock,
            run,
            deployed=True,
            environment_id=self.description.name,
            environment_folder="environment",
            collect_logs=lambda: driver.collect_logs(environment, run.folder / LOGS),
            redactor=self.redactor,
        )
        asyncio.run(run_and_close(order, clock))

    def close(self) -> None:
        """Nothing is held between runs."""


def _request(description: EnvironmentDescription, run: RunOf, *, given: dict[str, str], may_run: Allowed) -> EnvironmentRequest:
    """For an environment that lives and ends with one run."""
    return EnvironmentRequest(
        description=description,
        folder=run.folder / "environment",
        id=description.name,
        marker=run.run,
        given=given,
        may_run=may_run,
    )


async def run_and_close(order: Order, clock: Clock) -> None:
    try:
        await run_once(order, clock)
    finally:
        await order.environment.close()


class SimulatedPlace:
    """Runs in virtual time; nothing outside this process exists."""

    def __init__(self, description: EnvironmentDescription, given: dict[str, str], talk: Talk) -> None:
        self.description = with_variables(description, given)
        self.capabilities = capabilities_of(description)
        self._given = given
        self._talk = talk
        self.redactor = HIDES_NOTHING  # a simulated mesh is given no secret

    def permit(self, scenarios: Sequence[Scenario], *, allow: bool) -> None:
        """A simulated mesh runs no command: a probe that needs one could only ever be bad there."""
        del allow
        if uses := commands_in(scenarios):
            raise CannotRun(
                f"a simulated environment cannot run commands, such as {uses[0]}", hint="choose a real environment with --env"
            )

    def execute(self, plan: Plan, run: RunOf) -> None:
        loop = VirtualTimeLoop()
        clock = VirtualClock(loop)
        request = _request(self.description, run, given=self._given, may_run=NOTHING)
        environment = driver_of(self.description).in_virtual_time(request, clock)
        order = order_for(
            plan,
            environment,
            clock,
            run,
            deployed=True,
            environment_id=self.description.name,
            environment_folder="environment",
        )
        run_virtually(loop, run_and_close(replace(order, readers=self._talk.readers), clock))

    def close(self) -> None:
        """Nothing is held between runs."""


def permitted(uses: tuple[CommandUse, ...], *, allow: bool) -> Allowed:
    """Exactly these commands, if they are allowed. Raises CannotRun that shows them all."""
    if not allow:
        refuse(uses)
    return allowed(uses)
