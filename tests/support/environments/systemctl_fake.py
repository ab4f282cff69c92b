"""A fake ``systemctl`` with ``Restart=always`` units that accepts only arguments documented in systemctl(1).

Unit states are stored in a file next to the script. A killed unit is restarted before the next command unless that command is a
stop, as systemd does after ``RestartSec``. Too many starts without ``reset-failed`` are rejected.
"""

import marshal  # started fifty times in a test: json and pathlib would be three quarters of each
import sys

FILE = f"{__file__}.units"
START_LIMIT_BURST = 5
DEFAULT_UNIT = {"SubState": "running", "FreezerState": "running", "InvocationID": "1", "starts": 1}


def start_unit(unit: dict) -> None:
    unit["starts"] += 1
    if unit["starts"] > START_LIMIT_BURST:
        sys.exit("Job failed. start request repeated too quickly.")
    unit.update(SubState="running", FreezerState="running", InvocationID=str(int(unit["InvocationID"]) + 1))


def main() -> None:
    options = [word for word in sys.argv[1:] if word.startswith("--")]
    verb, name = (word for word in sys.argv[1:] if not word.startswith("--"))
    with open(FILE, "a+b") as file:  # noqa: PTH123  # see the imports
        file.seek(0)
        units = marshal.load(file) if file.peek() else {}  # written below
    unit = units.setdefault(name, dict(DEFAULT_UNIT))
    if unit["SubState"] == "auto-restart" and verb != "stop":
        start_unit(unit)
    match verb, options:
        case "kill", ["--signal=SIGKILL"]:
            unit["SubState"] = "auto-restart"
        case "stop", []:
            unit["SubState"] = "dead"
        case "start", []:
            start_unit(unit)
        case "reset-failed", []:
            unit["starts"] = 0
        case "freeze" | "thaw", []:
            unit["FreezerState"] = "frozen" if verb == "freeze" else "running"
        case "show", ["--property=SubState" | "--property=FreezerState" | "--property=InvocationID", "--value"]:
            sys.stdout.write(unit[options[0].partition("=")[2]] + "\n")
        case _:
            sys.exit(f"systemctl(1) does not have: {' '.join(sys.argv[1:])}")
    with open(FILE, "wb") as file:  # noqa: PTH123  # see the imports
        marshal.dump(units, file)


main()
