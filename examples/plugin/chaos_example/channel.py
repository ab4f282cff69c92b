"""A channel that appends each message to a file, as one line of JSON."""

import json
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import ClassVar

from meshkit_chaos.plugins import channels
from meshkit_chaos.plugins.channels import Action, Delivery, Line, needed


@dataclass(frozen=True)
class LogFileSender(channels.OneWay):
    """Tries to send once. Retries, ordering and rate limits are the outbox's job."""

    CANNOT_LOOK: ClassVar[str] = "the file is never read back"

    path: Path
    rates: tuple[channels.Rate, ...] = ()

    def render(self, action: Action, _thread: Sequence[Delivery]) -> channels.Rendered:
        line = json.dumps({"key": action.key, "title": action.message.title, "text": action.message.lead})
        return channels.Rendered(method="APPEND", target=str(self.path), body=line, size=len(line), budget=len(line), dropped=0)

    def send(self, action: Action, thread: Sequence[Delivery]) -> channels.Outcome:
        try:
            with self.path.open("a", encoding="utf-8") as file:
                file.write(self.render(action, thread).body + "\n")
        except OSError as error:
            return channels.Refused(why=f"{self.path}: {error.strerror}", hint="check `path` in the routes file")
        return channels.Delivered(receipt=channels.Receipt(did="written"))


class LogFile(channels.Channel, frozen=True, kw_only=True):
    path: str

    def open(self, context: channels.SenderContext) -> channels.Sender:
        return LogFileSender(context.folder / self.path)


class LogFileKeys(channels.ChannelKeys):
    """The keys below `logfile:` in the routes file."""

    path: Line = needed("The file to append to, relative to the routes file.")

    def settings(self, name: str) -> LogFile:
        return LogFile(id=name, path=self.path)
