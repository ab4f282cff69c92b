"""Run the two demos, and take the manual's screenshots of the report and the dashboard. Needs the program chromium."""

import json
import shlex
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path

from playwright.sync_api import sync_playwright

PICTURES = Path(__file__).resolve().parents[2] / "docs/pictures"
SCREENSHOTS = {
    "report": ("demo/report.html", "body", 1100, 1095),
    "run": ("demo/report.html", "details.run[open]", 1100, 860),
    "dashboard-walk-readiness": ("nights/site/index.html", "body", 1280, 700),
    "dashboard-walk-grid": ("nights/site/grid.html", "body", 1280, 540),
    "dashboard-walk-step": ("nights/site/scenario/leader-killed.html", "body", 1000, 800),
}
"""By name: the page, the element at the top of the picture, and the width and height."""


def run_command(*arguments: str, folder: Path) -> bytes:
    command = [sys.executable, "-m", "meshkit_chaos", *arguments]
    return subprocess.run(command, cwd=folder, stdout=subprocess.PIPE, check=True).stdout


def main(folder: Path) -> None:
    run_command("demo", "--out", "demo", folder=folder)
    export, _ = json.loads(run_command("demo", "--history", "--out", "nights", "--format", "json", folder=folder))["commands"]
    run_command(*shlex.split(export)[1:], folder=folder)
    with sync_playwright() as driver:
        browser = driver.chromium.launch(executable_path=shutil.which("chromium"), args=["--disable-background-networking"])
        for name, (file, top, width, height) in SCREENSHOTS.items():
            page = browser.new_page(viewport={"width": width, "height": height}, color_scheme="light")
            page.goto((folder / file).as_uri())
            page.locator(top).first.evaluate("element => element.scrollIntoView({behavior: 'instant'})")
            page.screenshot(path=PICTURES / f"{name}.png")


if __name__ == "__main__":
    with tempfile.TemporaryDirectory() as temporary:
        main(Path(temporary))
