"""The ``doctor`` command, which reports what this machine supports and how to fix what is missing."""

import click

from meshkit_chaos.cli.options import FORMAT, format_json
from meshkit_chaos.run.targets.host_checks import UNSUPPORTED, check_machine


@click.command("doctor", epilog="Example: meshkit-chaos doctor --format json")
@FORMAT
def doctor_command(form: str) -> int:
    """Check which environments and faults this machine supports, and show how to fix what is missing.

    Exits with code 2 if something essential is missing.
    """
    found = check_machine()
    if form == "json":
        click.echo(format_json([{"what": what, "ok": ok, "detail": detail} for what, ok, detail in found]))
    else:
        for what, ok, detail in found:
            mark = "MISSING" if not ok else "no" if detail.startswith(UNSUPPORTED) else "ok"
            click.echo(f"{mark:<7}  {what:<26} {detail}")
    return 0 if all(ok for _, ok, _ in found) else 2
