"""Evaluates each type of objective (SLO). Start with ``dispatch``.

The recovery lies between the start of the last bad round and the end of the first good round after the last bad or unknown one.
For an injection during ``[a0, a1]``, the recovery time is therefore in ``[last bad - a1, first good - a0]``. The indicator must
then stay good for the settle time. ``origins`` decides which injection an outage belongs to.

Property tests check that this interval contains the true time for any outage of at least two rounds. They bound its width by
one sampling interval, plus the unknown intervals after the last bad round, the round's duration and the action's duration. A
shorter outage is either contained or reported as not seen.
"""
