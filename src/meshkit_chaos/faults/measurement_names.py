"""The names of the measurements that drivers report for a condition, and that faults check."""

from enum import StrEnum


class Figure(StrEnum):
    """The names of the measurements, such as CPU share or free bytes, that show whether a fault took effect.

    They are the keys of ``Reading.figures``. The values are stored in journals, so they must not change.
    """

    CPU_SHARE_LIMIT = "share at most"
    CPU_SHARE = "share"
    SECONDS = "seconds"
    THROTTLED_PERIODS = "times held back"
    PROCESSES_OUTSIDE = "processes outside"
    PROCESSES_LIMITED = "processes limited"
    PROCESSES_KILLED = "processes killed"
    PROCESSES_HIT = "processes hit"
    PROCESSES_FROZEN = "frozen"
    BYTES_LIMIT = "bytes at most"
    EXTRA_BYTES_LIMIT = "bytes more at most"
    LIMIT_HITS = "times at the limit"
    OPERATIONS_LIMIT = "operations at most"
    BYTES_PER_SECOND = "bytes"
    OPERATIONS_PER_SECOND = "operations"
    THREADS_WAITING = "threads waiting"
    OPEN_FILES_LIMIT = "open files at most"
    OPEN_FILES = "open files"
    REJECTED_CALLS = "refusals"
    FREE_BYTES_AT_INJECTION = "left then"
    FREE_BYTES = "left now"
    DISK_FILLED = "taken"
    CLOCK_OFFSET = "seconds ahead"
    CLOCK_OFFSET_REQUESTED = "seconds ahead as asked"
    CLOCK_DRIFT = "gains a second"
    CLOCK_DRIFT_REQUESTED = "gains a second as asked"
    CLOCK_READERS = "processes that read it"
    CERTIFICATE_SERVED = "new handshakes get it"
    """1 if new handshakes get the replaced certificate."""
    CERTIFICATE_ERROR = "OpenSSL's reason against it"
    """OpenSSL's number for the reason why clients reject the certificate, or 0."""
    UNOBSERVABLE = "unobservable"
    """The reading is evidence neither for nor against the condition, for example because its check got no response."""
    PROCESSES_STILL_RUNNING = "of them still run"
    PODS_ON_DRAINED_NODES = "pods on drained nodes"
    PODS_NOT_READY = "pods not ready"
    """1 while the pod that replaces an evicted one is not ready."""
