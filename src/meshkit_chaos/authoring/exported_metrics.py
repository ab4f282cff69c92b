"""Load the metrics that lint checks queries against: from a saved file, a URL, or the members of an environment."""

import asyncio
from pathlib import Path

import httpx2

from meshkit_chaos.base.encodings import plain_utf8
from meshkit_chaos.base.errors import UsageError
from meshkit_chaos.environments.kinds.driver import load_driver
from meshkit_chaos.environments.kinds.reopen import open_environment
from meshkit_chaos.environments.registry import environment_folder, list_environment_ids
from meshkit_chaos.environments.sampling.scrape.fetcher import MetricsPage, ScrapeFailure, create_scrape_client, fetch_page
from meshkit_chaos.environments.sampling.scrape.parser import MAX_PAGE_BYTES, MetricFilter, parse_page
from meshkit_chaos.environments.state import load_state
from meshkit_chaos.scenario.environment.model import EnvironmentDescription
from meshkit_chaos.scenario.input_files import load_environment_file
from meshkit_chaos.scenario.lint.exported_series import ExportedSeries
from meshkit_chaos.slo import Duration

_FETCH_TIMEOUT = Duration(5 * 10**9)
_FETCH_ATTEMPTS = 3


def read_saved_metrics(path: Path) -> ExportedSeries:
    """Read a saved copy of a ``/metrics`` page. Raises UsageError if it is unreadable, invalid or empty."""
    try:
        with path.open("rb") as file:
            data = file.read(MAX_PAGE_BYTES + 1)
    except OSError as error:
        raise UsageError(
            f"{path} cannot be read: {error.strerror}", hint="save a member's /metrics output with: curl -o metrics.txt URL"
        ) from error
    data = plain_utf8(data).replace(b"\r\n", b"\n").rstrip(b"\n") + b"\n"  # an editor may have changed the line endings
    openmetrics = data.rstrip().endswith(b"# EOF") and bool(parse_page(data, MetricFilter(None)).problems)
    return _parse_metrics(data, source=str(path), openmetrics=openmetrics)


def read_configured_metrics(description: EnvironmentDescription) -> ExportedSeries | None:
    """Read the saved copy of a ``/metrics`` page that an environment file names, or return None if it names none.

    Raises UsageError if the file is unreadable, invalid, empty, or outside the environment file's directory.
    """
    metrics = description.metrics
    if metrics is None or not metrics.exposition:
        return None
    directory = Path(description.path).parent
    page = directory / metrics.exposition
    if not page.resolve().is_relative_to(directory.resolve()):
        raise UsageError(
            f"the saved metrics file {page} is a symbolic link to a file outside the environment file's directory, {directory}",
            hint="replace the link with a copy of the file",
        )
    return read_saved_metrics(page)


def fetch_member_metrics(environment: str) -> ExportedSeries:
    """Fetch and merge the metrics of all members of a running environment (by id) or an attached one (by file).

    Raises UsageError if any member's page is unavailable, because metrics that only this member exports would be reported as
    unknown.
    """
    targets = _find_metrics_urls(environment)
    if not targets:
        hint = "save /metrics to a file (curl -o metrics.txt URL), and pass it with --exposition or `metrics: {exposition: …}`"
        raise UsageError(f"the members of {environment} have no metrics endpoint to query", hint=hint)
    state_dir = _find_isolated_state_dir(environment)
    pages = [fetch_metrics(url, state_dir=state_dir) for url in dict.fromkeys(targets.values())]
    merged: dict[str, tuple[dict[str, str], ...]] = {}
    for page in pages:
        for name, labels in page.series.items():
            merged[name] = (*merged.get(name, ()), *labels)
    return ExportedSeries(where=environment, series=merged)


def _find_metrics_urls(environment: str) -> dict[str, str]:
    """Return each member's metrics URL, for an environment id or file. Raises UsageError if the members are not running."""
    if not Path(environment).exists() and environment in list_environment_ids():
        state = load_state(environment_folder(environment))
        return {spec.name: spec.metrics for spec in state.members if spec.metrics} if state is not None else {}
    description = load_environment_file(Path(environment))
    pages = load_driver(description).pages(description)
    if pages is None:
        hint = f"start the environment and pass its id: meshkit-chaos env up {environment}"
        raise UsageError(f"{environment} describes members of kind {description.kind}, which are not running", hint=hint)
    return pages


def _find_isolated_state_dir(environment: str) -> Path | None:
    """Return a running environment's state directory if this machine cannot reach its members directly, or else None."""
    if Path(environment).exists() or environment not in list_environment_ids():
        return None
    folder = environment_folder(environment)
    state = load_state(folder)
    return folder if state is not None and load_driver(state.description).needs_environment_client(state.description) else None


def fetch_metrics(url: str, *, state_dir: Path | None = None) -> ExportedSeries:
    """Fetch and parse the metrics at a URL, through the network of the environment in ``state_dir`` if given.

    Raises UsageError if the URL does not return valid metrics.
    """
    if not url.startswith(("http://", "https://")):
        raise UsageError(f"{url!r} does not start with http:// or https://")
    page = asyncio.run(_fetch_directly(url) if state_dir is None else _fetch_through_environment(state_dir, url))
    if isinstance(page, ScrapeFailure):
        raise UsageError(
            f"{url}: {page.cause}",
            hint="check the URL, or save the /metrics output to a file and pass the file with --exposition",
        )
    return _parse_metrics(page.body, source=url, openmetrics=page.openmetrics)


async def _fetch_with_retries(client: httpx2.AsyncClient, url: str, *, any_names: bool = False) -> MetricsPage | ScrapeFailure:
    """Fetch a metrics page, and retry if the request failed because this process was stalled.

    On a busy machine, the imports of the first request alone can use up the timeout.
    """
    for _ in range(_FETCH_ATTEMPTS):
        page = await fetch_page(client, url, within=_FETCH_TIMEOUT, max_bytes=MAX_PAGE_BYTES, any_names=any_names)
        if isinstance(page, MetricsPage) or not page.instrument:
            break
    return page


async def _fetch_directly(url: str) -> MetricsPage | ScrapeFailure:
    async with create_scrape_client(1) as client:
        return await _fetch_with_retries(client, url, any_names=True)


async def _fetch_through_environment(state_dir: Path, url: str) -> MetricsPage | ScrapeFailure:
    """Fetch a metrics page with the HTTP client of the running environment in ``state_dir``."""
    environment = open_environment(state_dir)
    if environment is None:
        return ScrapeFailure("its environment is not up")
    try:
        return await _fetch_with_retries(environment.client(), url)
    finally:
        await environment.close()


def _parse_metrics(data: bytes, *, source: str, openmetrics: bool) -> ExportedSeries:
    """Parse a Prometheus or OpenMetrics page into its series. Raises UsageError if it is invalid or empty."""
    parsed = parse_page(data, MetricFilter(None), openmetrics=openmetrics)
    if parsed.problems:
        raise UsageError(
            f"{source} does not contain valid metrics: {parsed.problems[0]}",
            hint="the metrics must be in the Prometheus text format",
        )
    if not parsed.samples:
        raise UsageError(f"{source} contains no metrics", hint="fetch /metrics again while the system under test is running")
    return ExportedSeries.from_labels((labels for labels, _ in parsed.samples), where=source)
