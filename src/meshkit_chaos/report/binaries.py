"""Text and JUnit reports on the building and verification of binaries.

In JUnit, a binary that fails verification is a ``<failure>``. A report without any binary is an ``<error>``, because it proves
nothing.
"""

from collections.abc import Iterable

from meshkit_chaos.base.escaping import one_line
from meshkit_chaos.environments.binaries.build_report import BuildReport, BuiltBinary, Difference
from meshkit_chaos.report.junit_writer import Case, CaseProblem, Suite, qualify_classname, render_junit
from meshkit_chaos.verdict.journal.executables import BinaryFacts

_KB, _MB = 1000, 1_000_000


def format_size(size: int) -> str:
    """Format a number of bytes as bytes, kB or MB."""
    if size >= _MB:
        return f"{size / _MB:.1f} MB"
    return f"{size / _KB:.1f} kB" if size >= _KB else f"{size} bytes"


def _describe_class(facts: BinaryFacts) -> str:
    return f"directory, {facts.binary_class}".removesuffix(", unknown") if facts.is_directory else facts.binary_class


def summarise_binary(facts: BinaryFacts) -> str:
    """Describe a verified binary in one line: its kind (such as native), toolchain, platforms, size, build id and SBOM."""
    parts = [_describe_class(facts), facts.toolchain, *facts.platforms, format_size(facts.size)]
    parts += [f"build id {facts.build_id}"] if facts.build_id else []
    parts += [f"SBOM {facts.sbom}"] if facts.sbom else []
    return ", ".join(filter(None, parts))


def format_verification(facts: BinaryFacts, problems: tuple[str, ...]) -> str:
    """Format a binary's verification as text: accepted or rejected, followed by the problems and the evidence."""
    answer = "REJECTED" if problems else "accepted"
    toolchain = f" by {facts.toolchain}" if facts.toolchain else ""
    platforms = f", {', '.join(facts.platforms)}" if facts.platforms else ""
    lines = [f"{facts.path}: {answer}: {_describe_class(facts)}{toolchain}{platforms}, {format_size(facts.size)}"]
    lines += [f"  problem: {reason}" for reason in problems]
    lines += [f"  evidence: {reason}" for reason in facts.evidence]
    lines += [f"  needs: {', '.join(facts.linked)}"] if facts.linked else []
    ids = [("build id", facts.build_id), ("SHA-256", facts.digest), ("SHA-256 of its SBOM", facts.sbom)]
    lines += [f"  {what}: {value}" for what, value in ids if value]
    return "\n".join(map(sanitise_keeping_indent, lines))


def sanitise_keeping_indent(line: str) -> str:
    """Escape a line's control characters and collapse its whitespace, but keep its indentation."""
    return line[: len(line) - len(line.lstrip())] + one_line(line)


def format_build_report(report: BuildReport) -> str:
    """Format the build result of each binary as text, followed by a summary sentence."""
    blocks = [_format_binary(binary) for binary in report.binaries]
    good = sum(binary.ok for binary in report.binaries)
    binaries = f"{len(report.binaries)} {'binary is' if len(report.binaries) == 1 else 'binaries are'}"
    last = f"{good} of {binaries} valid for environment {report.environment}"
    return "\n".join((*blocks, last))


def _format_binary(binary: BuiltBinary) -> str:
    """Format one binary's build result as text, with its problems, its properties and the path of its log."""
    how = f"built in {binary.seconds:.1f} s" if binary.command else "nothing to build"
    same = ", unchanged" if binary.unchanged else ""
    head = f"{binary.name}: {'ok' if binary.ok else 'FAILED'}: {how}{same}"
    lines = [head, *(f"  {problem}" for problem in binary.problems)]
    if binary.facts is not None:
        lines.append(f"  {summarise_binary(binary.facts)}, SHA-256 {binary.facts.digest}")
    if binary.log:
        lines.append(f"  log: {binary.log}")
    return "\n".join(map(sanitise_keeping_indent, lines))


def build_junit(report: BuildReport) -> bytes:
    """Render a build report as JUnit XML, with one suite and one test case per binary."""
    classname = qualify_classname("native build", environment=report.environment)
    cases = [_binary_case(binary, classname) for binary in report.binaries]
    if not cases:
        problem = CaseProblem(kind="error", type="nothing was built", message="no binary was built or verified")
        cases = [Case(classname=classname, name="binaries", problem=problem)]
    return render_junit("meshkit-chaos native build", [Suite(name=f"native build of {report.environment}", cases=cases)])


def _binary_case(binary: BuiltBinary, classname: str) -> Case:
    problem, evidence = None, ""
    if not binary.ok:
        reasons = [one_line(reason) for reason in binary.problems] or ["verification failed for an unknown reason"]
        problem = CaseProblem(kind="failure", type="native build failed", message=reasons[0], text="\n".join(reasons))
    elif binary.facts is not None:
        evidence = "\n".join(map(one_line, binary.facts.evidence))
    return Case(classname=classname, name=binary.name, seconds=binary.seconds, problem=problem, output=evidence)


def format_binary_differences(differences: Iterable[Difference]) -> str:
    """Format how each binary changed between two builds as text."""
    lines = []
    for difference in differences:
        lines.append(
            f"{difference.name}: {'the same' if not difference.changes else 'WORSE' if difference.worse else 'changed'}"
        )
        lines += [f"  {change}" for change in difference.changes]
    return "\n".join(map(sanitise_keeping_indent, lines))
