"""Tar archives that a history must reject."""

import io
import tarfile
from collections.abc import Callable

from tests.support.history.history_builder import LOG

MemberEdit = Callable[[tarfile.TarInfo], None]


def tar_of(*members: tuple[str, bytes, MemberEdit], form: int = tarfile.USTAR_FORMAT) -> bytes:
    buffer = io.BytesIO()
    with tarfile.open(fileobj=buffer, mode="w", format=form) as tar:
        for name, data, change in members:
            member = tarfile.TarInfo(name)
            member.size, member.mode = len(data), 0o600
            change(member)
            tar.addfile(member, io.BytesIO(data))
    return buffer.getvalue()


def set_member_type(of: bytes, target: str = "") -> MemberEdit:
    def change(member: tarfile.TarInfo) -> None:
        member.type, member.linkname = of, target

    return change


def set_owner(member: tarfile.TarInfo) -> None:
    member.uname = "root"


def leave_unchanged(member: tarfile.TarInfo) -> None:
    del member


HOSTILE_TARS: dict[str, bytes] = {
    "a path upwards": tar_of(("../../etc/passwd", b"x", leave_unchanged)),
    "a path upwards inside": tar_of(("runs/a/001/../../../x", b"x", leave_unchanged)),
    "an absolute path": tar_of(("/etc/passwd", b"x", leave_unchanged)),
    "a symbolic link": tar_of((LOG, b"", set_member_type(tarfile.SYMTYPE, "/etc/passwd"))),
    "a hard link": tar_of((LOG, b"", set_member_type(tarfile.LNKTYPE, "/etc/passwd"))),
    "a device": tar_of((LOG, b"", set_member_type(tarfile.CHRTYPE))),
    "a pipe": tar_of((LOG, b"", set_member_type(tarfile.FIFOTYPE))),
    "a folder": tar_of(("runs", b"", set_member_type(tarfile.DIRTYPE))),
    "a sparse file": tar_of((LOG, b"", set_member_type(tarfile.GNUTYPE_SPARSE))),
    "another file": tar_of(("report.html", b"<script>", leave_unchanged)),
    "the same name twice": tar_of((LOG, b"x", leave_unchanged), (LOG, b"y", leave_unchanged)),
    "names out of order": tar_of(("runs/a/001/journal.jsonl", b"x", leave_unchanged), (LOG, b"y", leave_unchanged)),
    "an owner": tar_of((LOG, b"x", set_owner)),
    "extended headers": tar_of(("runs/a/001/" + "x" * 300, b"x", leave_unchanged), form=tarfile.PAX_FORMAT),
    "bytes behind the end": tar_of((LOG, b"x", leave_unchanged)) + b"more",
    "no archive": b"no archive at all",
    "nothing": b"",
}
