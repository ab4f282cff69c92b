"""Writes the MeshKit pack's files into a directory."""

from pathlib import Path

from meshkit_chaos.authoring.packs import find_pack


def write_pack(folder: Path) -> None:
    for name, text in find_pack("meshkit").read_files().items():
        (folder / name).write_text(text, encoding="utf-8")
