"""Builds verdicts of runs with a given injection offset in a ten-second window and a given recovery time."""

from itertools import count

from meshkit_chaos.verdict.model import Finding, Measurement, Verdict, VerdictName

SECOND = 10**9
WINDOW = 10 * SECOND
_RESOLUTION = SECOND // 5
_LIMIT = 5 * SECOND
_NUMBERS = count(1)


def make_injection_verdict(at: float, *, took: float, seen: bool = True) -> Verdict:
    """Return the verdict of a run that injected ``at`` seconds into the window and recovered within ``took`` seconds.

    Without ``seen``, no recovery was observed.
    """
    end = round(took * SECOND)
    verdict: VerdictName = "fail" if end - _RESOLUTION > _LIMIT or not seen else "pass"
    measured = Measurement(
        lo=end - _RESOLUTION, hi=end if seen else None, limit=_LIMIT, resolution=_RESOLUTION, window=(0, WINDOW)
    )
    finding = Finding(about="objective", id="converge-one-leader", verdict=verdict, sentence="told", measured=measured)
    return Verdict(
        run=f"run-{next(_NUMBERS)}",
        scenario="leader-killed",
        title="A killed leader is replaced",
        verdict=verdict,
        outcome="completed",
        environment="clean",
        findings=(finding,),
        subject={},
        seed=1,
        moment=round(at * SECOND),
        spread=WINDOW,
    )
