"""The subprocess of ``undo_elsewhere``: it opens an environment by its directory and runs the actions given as JSON."""

import asyncio
import sys
from pathlib import Path

from meshkit_chaos.base.errors import EnvironmentProblem
from meshkit_chaos.environments.kinds.reopen import open_environment
from meshkit_chaos.faults import LeverCall
from meshkit_chaos.slo.json_codec import decode


async def main(folder: Path, text: bytes) -> None:
    """Open the environment in ``folder``, and run the JSON-encoded action calls. Raises EnvironmentProblem."""
    environment = open_environment(folder)
    if environment is None:
        raise EnvironmentProblem(f"there is no environment in {folder}")
    try:
        for call in decode(text, tuple[LeverCall, ...]):
            await environment.pull(call)
    finally:
        await environment.close()


if __name__ == "__main__":
    asyncio.run(main(Path(sys.argv[1]), sys.stdin.buffer.read()))
