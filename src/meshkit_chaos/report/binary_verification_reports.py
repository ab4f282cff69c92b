"""Text and JUnit reports on the building and verification of binaries.

In JUnit, a binary that fails verification is a ``<failure>``. A report without any binary is an ``<error>``, because it proves
nothing.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from xml.etree import ElementTree as ET

from meshkit_chaos.native_binaries.build_differences import Difference
from meshkit_chaos.native_binaries.build_report import BuildReport, BuiltBinary
from meshkit_chaos.report.junit import qualify_classname, to_xml_text
from meshkit_chaos.report.text_escaping import one_line
from meshkit_chaos.run_journal.executable_info import BinaryFacts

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
    blocks = [_format_binary(one) for one in report.binaries]
    good = sum(one.ok for one in report.binaries)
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
    cases = list(_binary_cases(report))
    root = ET.Element("testsuites", name="meshkit-chaos native build")
    suite = ET.SubElement(root, "testsuite", name=to_xml_text(one_line(f"native build of {report.environment}")), skipped="0")
    suite.extend(cases)
    counts = {
        "tests": len(cases),
        "failures": sum(case.find("failure") is not None for case in cases),
        "errors": sum(case.find("error") is not None for case in cases),
    }
    for element in (suite, root):
        for name, count in counts.items():
            element.set(name, str(count))
        element.set("time", f"{sum(one.seconds for one in report.binaries):.3f}")
    ET.indent(root)
    document: bytes = ET.tostring(root, encoding="utf-8", xml_declaration=True)
    return document + b"\n"


def _binary_cases(report: BuildReport) -> Iterator[ET.Element]:
    """Yield a JUnit test case for each binary, or one error case if there is no binary."""
    classname = qualify_classname("native build", environment=report.environment)
    for binary in report.binaries:
        case = ET.Element(
            "testcase", classname=classname, name=to_xml_text(one_line(binary.name)), time=f"{binary.seconds:.3f}"
        )
        if not binary.ok:
            text = to_xml_text("\n".join(map(one_line, binary.problems or ("verification failed for an unknown reason",))))
            failure = ET.SubElement(case, "failure", message=text.partition("\n")[0], type="native build failed")
            failure.text = text
        elif binary.facts is not None:
            ET.SubElement(case, "system-out").text = to_xml_text("\n".join(map(one_line, binary.facts.evidence)))
        yield case
    if not report.binaries:
        case = ET.Element("testcase", classname=classname, name="binaries", time="0.000")
        ET.SubElement(case, "error", message="no binary was built or verified", type="nothing was built")
        yield case


def format_binary_differences(differences: Iterable[Difference]) -> str:
    """Format how each binary changed between two builds as text."""
    lines = []
    for difference in differences:
        lines.append(
            f"{difference.name}: {'the same' if not difference.changes else 'WORSE' if difference.worse else 'changed'}"
        )
        lines += [f"  {change}" for change in difference.changes]
    return "\n".join(map(sanitise_keeping_indent, lines))
