"""A channel that appends each message to a file, as one line of JSON."""

import json
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import ClassVar

from meshkit_chaos.plugins import channels
from meshkit_chaos.plugins.channels import Delivery, Line, NotifyAction, required_key


@dataclass(frozen=True)
class LogFileSender(channels.SendOnlySender):
    """Tries to send once. Retries, ordering and rate limits are the outbox's job."""

    NO_LOOKUP_REASON: ClassVar[str] = "the file is never read back"

    path: Path
    rates: tuple[channels.RateLimit, ...] = ()

    def render(self, action: NotifyAction, _thread: Sequence[Delivery]) -> channels.RequestPreview:
        line = json.dumps({"key": action.key, "title": action.message.title, "text": action.message.lead})
        return channels.RequestPreview(method="APPEND", target=str(self.path), body=line, size=len(line), budget=len(line))

    def send(self, action: NotifyAction, thread: Sequence[Delivery]) -> channels.SendOutcome:
        try:
            with self.path.open("a", encoding="utf-8") as file:
                file.write(self.render(action, thread).body + "\n")
        except OSError as error:
            return channels.Rejected(why=f"{self.path}: {error.strerror}", hint="check `path` in the routes file")
        return channels.Delivered(receipt=channels.Receipt(did="written"))


class LogFile(channels.Channel, frozen=True, kw_only=True):
    path: str

    def open(self, context: channels.SenderContext) -> channels.Sender:
        return LogFileSender(context.folder / self.path)


class LogFileKeys(channels.ChannelKeys):
    """The keys below `logfile:` in the routes file."""

    path: Line = required_key("The file to append to, relative to the routes file.")

    def settings(self, name: str) -> LogFile:
        return LogFile(id=name, path=self.path)
