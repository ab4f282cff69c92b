"""Tests for a real isolated network: namespaces, devices, kernel packets and the switch between members."""

import asyncio
import socket
import subprocess
import sys
import time
from collections.abc import Awaitable, Callable
from pathlib import Path
from typing import Any

import pytest

from meshkit_chaos.base.errors import EnvironmentProblem
from meshkit_chaos.environments.commands.processes import read_process_stat
from meshkit_chaos.environments.network.isolated.client import IsolatedNetwork
from meshkit_chaos.faults import PacketCounts, Unshape
from meshkit_chaos.slo import Duration, Ratio
from tests.support.environments.network.packet_exchange import (
    PORT,
    counts,
    send_packets,
    shape,
)

WithLab = Callable[[Callable[[IsolatedNetwork], Awaitable[Any]]], Any]


async def minimum_delay(lab: IsolatedNetwork) -> float:
    """Return the smallest delay of several packets, which filters out moments when the machine is busy."""
    return min(late for _, late in await send_packets(lab, 30, every_s=0.002, all_come=True))


def test_packets_pass_in_order_and_soon(with_lab: WithLab) -> None:
    """A link without a layer delivers every packet in order, in under a millisecond when the machine is idle."""

    async def work(lab: IsolatedNetwork) -> list[tuple[int, float]]:
        return await send_packets(lab, 300, every_s=0.0005, all_come=True)

    arrived = with_lab(work)
    assert [number for number, _ in arrived] == list(range(300))
    assert min(late for _, late in arrived) < 0.001


def test_a_cut_lets_no_packet_through_and_ends_by_itself(with_lab: WithLab) -> None:
    """No packet arrives from the moment the call returns until the layer expires, and then traffic resumes by itself."""

    async def work(lab: IsolatedNetwork) -> tuple[int, int, PacketCounts, dict[str, Any], int]:
        await lab.change(shape(cut=True, lasting="1500ms"))
        during = len(await send_packets(lab, 100, every_s=0.001))
        other_way = len(await send_packets(lab, 5, sender="b", receiver="a", all_come=True))
        counted = await counts(lab)
        await asyncio.sleep(1.5)
        after = len(await send_packets(lab, 20, all_come=True))
        return during, other_way, counted, await lab.active_layers(), after

    during, other_way, counted, in_force, after = with_lab(work)
    assert (during, other_way, after) == (0, 5, 20)
    assert counted.dropped == counted.seen == 100
    assert in_force == {}


def test_delay_matches_the_policy(with_lab: WithLab) -> None:
    """No packet arrives early, and the fastest arrives within a millisecond of the configured delay."""

    async def work(lab: IsolatedNetwork) -> list[tuple[int, float]]:
        await lab.change(shape(delay=Duration.parse("25ms")))
        return await send_packets(lab, 200, every_s=0.002, all_come=True)

    late = [late for _, late in with_lab(work)]
    assert len(late) == 200
    assert 0.025 <= min(late) < 0.026


def test_the_same_seed_loses_the_same_packets(with_lab: WithLab) -> None:
    """The same seed drops the same packets, and another seed drops different ones."""

    async def lost(lab: IsolatedNetwork, seed: int) -> set[int]:
        await lab.change(shape(loss=Ratio(0.3), loss_burst=3, seed=seed, only="udp"))
        return set(range(200)) - {number for number, _ in await send_packets(lab, 200, counted=True)}

    first = with_lab(lambda lab: lost(lab, 5))
    assert 20 < len(first) < 100
    assert with_lab(lambda lab: lost(lab, 5)) == first
    assert with_lab(lambda lab: lost(lab, 6)) != first


def test_corrupted_packets_are_discarded_by_the_receiver(with_lab: WithLab) -> None:
    """Checksums catch the flipped bit, so corrupted packets never arrive. They count as corrupted, not as dropped."""

    async def work(lab: IsolatedNetwork) -> tuple[int, PacketCounts]:
        await lab.change(shape(corrupt=Ratio(0.5), seed=1))
        return len(await send_packets(lab, 200, size=200, counted=True)), await counts(lab)

    arrived, counted = with_lab(work)
    assert counted.corrupted is not None
    assert 60 < counted.corrupted < 140
    assert arrived == 200 - counted.corrupted
    assert counted.dropped == 0


def test_packets_are_duplicated_and_reordered(with_lab: WithLab) -> None:
    """Duplicated packets arrive twice, and reordered packets arrive before packets that were sent earlier."""

    async def work(lab: IsolatedNetwork) -> tuple[list[tuple[int, float]], list[tuple[int, float]], PacketCounts]:
        await lab.change(shape(duplicate=Ratio(0.2), seed=1))
        twice = await send_packets(lab, 100, counted=True)
        await lab.change(shape(delay=Duration.parse("20ms"), reorder=Ratio(0.2), seed=1))
        mixed = await send_packets(lab, 100, every_s=0.001, all_come=True)
        return twice, mixed, await counts(lab)

    twice, mixed, counted = with_lab(work)
    numbers = [number for number, _ in twice]
    assert set(numbers) == set(range(100))
    assert 105 < len(numbers) < 140
    order = [number for number, _ in mixed]
    assert order != sorted(order)
    assert counted.reordered is not None
    assert counted.reordered >= sum(late < 0.02 for _, late in mixed) > 0  # a busy machine delays some of them anyway


def test_a_jitter_can_keep_the_order(with_lab: WithLab) -> None:
    """As in a single queue, packets get different delays but still arrive in the order sent."""

    async def work(lab: IsolatedNetwork) -> list[list[tuple[int, float]]]:
        arrived = []
        for in_order in (True, False):
            await lab.change(shape(delay=Duration.parse("20ms"), jitter=Duration.parse("15ms"), in_order=in_order, seed=1))
            arrived.append(await send_packets(lab, 200, every_s=0.001, all_come=True))
        return arrived

    kept, free = ([number for number, _ in arrived] for arrived in with_lab(work))
    assert kept == list(range(200))
    assert sorted(free) == kept != free


def test_rate_limit_queues_and_drops_packets(with_new_lab: WithLab) -> None:
    """Throughput stays within the rate, and packets that would queue for too long are dropped."""

    async def work(lab: IsolatedNetwork) -> tuple[list[tuple[int, float]], PacketCounts]:
        await lab.change(shape(rate=4_000_000))
        return await send_packets(lab, 300, size=972, counted=True), await counts(lab)  # 1000 bytes with the headers: 2 ms each

    arrived, counted = with_new_lab(work)
    assert len(arrived) == 300 - counted.dropped >= 90
    assert counted.dropped > 0
    assert max(late for _, late in arrived) >= 0.15  # close to the maximum queueing time


def test_layers_add_up_and_are_lifted_one_by_one(with_lab: WithLab) -> None:
    """Each layer has its own name, and removing one leaves the other active."""

    async def work(lab: IsolatedNetwork) -> list[float]:
        await lab.change(shape(delay=Duration.parse("20ms"), layer="x"))
        await lab.change(shape(delay=Duration.parse("10ms"), layer="y"))
        times = [await minimum_delay(lab)]
        await lab.change(Unshape(member="a", layer="x"))
        times.append(await minimum_delay(lab))
        await lab.change(Unshape(member="a", layer="y"))
        times.append(await minimum_delay(lab))
        return times

    both, one, none = with_lab(work)
    assert both >= 0.030
    assert 0.010 <= one < 0.020
    assert none < 0.005


def test_policy_can_target_one_protocol(with_new_lab: WithLab) -> None:
    """With UDP blocked, TCP still connects."""

    async def work(lab: IsolatedNetwork) -> int:
        await lab.change(shape("a", "b", cut=True, only="udp"))
        await lab.change(shape("b", "a", cut=True, only="udp"))
        listener = await lab.open_socket("b")
        listener.bind((lab.addresses["b"], PORT))
        listener.listen()
        caller = await lab.open_socket("a")
        await asyncio.wait_for(asyncio.get_running_loop().sock_connect(caller, (lab.addresses["b"], PORT)), 2)
        caller.close()
        listener.close()
        return len(await send_packets(lab, 20))

    assert with_new_lab(work) == 0


def test_dns_alone_can_be_lost(with_lab: WithLab) -> None:
    """Datagrams to port 53 are dropped and others pass. Any user may bind that port in the members' own network."""

    async def work(lab: IsolatedNetwork) -> tuple[int, int, int]:
        before = len(await send_packets(lab, 10, port=53, all_come=True))
        await lab.change(shape(cut=True, only="dns"))
        return before, len(await send_packets(lab, 10, port=53)), len(await send_packets(lab, 10, all_come=True))

    assert with_lab(work) == (10, 0, 10)


def test_observation_bypasses_the_switch(with_new_lab: WithLab) -> None:
    """A member that is fully partitioned can still be reached by the tool, by address and by name."""

    async def work(lab: IsolatedNetwork) -> bytes:
        for one in ("a", "b", "c"):
            await lab.change(shape(one, *({"a", "b", "c"} - {one}), cut=True))
        server = await lab.open_socket("b")
        server.bind(("0.0.0.0", PORT))
        server.listen()
        heard = b""
        for host in (lab.addresses["b"], "b"):
            _, writer = await lab.connect(host, PORT)
            connection, _ = await asyncio.get_running_loop().sock_accept(server)
            writer.write(b"hello ")
            heard += await asyncio.get_running_loop().sock_recv(connection, 100)
            connection.close()
            writer.close()
        server.close()
        return heard

    assert with_new_lab(work) == b"hello hello "


def test_program_inside_resolves_members_and_has_no_way_out(with_lab: WithLab) -> None:
    """A program in the network has its own namespace and resolves member names, but cannot reach the host or beyond."""
    script = (
        "import os, socket; print(socket.gethostbyname('c'), sorted(n for _, n in socket.if_nameindex()), "
        "os.readlink('/proc/self/ns/net'))\n"
        "try: socket.create_connection(('192.0.2.1', 80), 1)\nexcept OSError as e: print(e.errno)"
    )

    async def work(lab: IsolatedNetwork) -> str:
        async with lab.launch_prefix("b") as way:
            process = await asyncio.create_subprocess_exec(
                *way.words,
                sys.executable,
                sys.executable,
                "-c",
                script,
                stdout=asyncio.subprocess.PIPE,
                pass_fds=way.descriptors,
            )
        out, _ = await process.communicate()
        address, rest = out.decode().split(" ", 1)
        assert address == lab.addresses["c"]
        return rest

    devices, number = with_lab(work).rsplit("\n", 2)[0:2]
    assert "['lo', 'mesh0']" in devices
    assert str(Path("/proc/self/ns/net").readlink()) not in devices
    assert int(number) in {101, 113}  # unreachable


def test_launch_failure_is_reported(with_lab: WithLab) -> None:
    """If a program cannot be started inside the network, the caller gets the reason."""

    async def work(lab: IsolatedNetwork) -> None:
        with pytest.raises(EnvironmentProblem, match=r"cannot start a program in the network of a: .*No such file"):
            async with lab.launch_prefix("a") as way:
                process = await asyncio.create_subprocess_exec(*way.words, "/nowhere", "nowhere", pass_fds=way.descriptors)
        await process.wait()

    with_lab(work)


def test_invalid_control_messages_are_harmless(with_lab: WithLab) -> None:
    """Unknown members, malformed messages and callers that hang up change nothing, and other callers are still served."""

    async def work(lab: IsolatedNetwork) -> None:
        with pytest.raises(EnvironmentProblem, match="there is no member 'z'"):
            await lab.change(shape("a", "z", cut=True))
        with pytest.raises(EnvironmentProblem, match="there is no member 'z'"):
            await lab.change(Unshape(member="z", layer="x"))
        for data in (b"", b"{", b'{"asked":"lunch"}', b"\xff" * 1000):
            with socket.socket(socket.AF_UNIX, socket.SOCK_SEQPACKET) as stranger:
                stranger.connect(str(lab.control))
                if data:
                    stranger.send(data)
        assert await lab.active_layers() == {}

    with_lab(work)


def test_silent_caller_does_not_block_the_switch(with_lab: WithLab) -> None:
    """Requests and packets are served while callers stay silent. If there are too many, the oldest is disconnected."""

    async def work(lab: IsolatedNetwork) -> tuple[int, bytes]:
        silent = [socket.socket(socket.AF_UNIX, socket.SOCK_SEQPACKET) for _ in range(300)]
        for one in silent:
            one.connect(str(lab.control))
            await lab.active_layers()
        arrived = len(await send_packets(lab, 20, all_come=True))
        silent[0].settimeout(2)
        hung_up = silent[0].recv(100)
        for one in silent:
            one.close()
        return arrived, hung_up

    assert with_lab(work) == (20, b"")


def test_two_networks_are_isolated_from_each_other(with_new_lab: WithLab) -> None:
    """Two concurrent networks have separate subnets, and no traffic passes between them."""

    async def inner(first: IsolatedNetwork) -> None:
        loop = asyncio.get_running_loop()

        async def work(second: IsolatedNetwork) -> tuple[int, int]:
            assert first.addresses["a"] != second.addresses["a"]
            stranger = await first.open_socket("a")
            with pytest.raises(OSError):  # unreachable, with whichever errno
                await asyncio.wait_for(loop.sock_connect(stranger, (second.addresses["b"], PORT)), 1)
            stranger.close()
            return len(await send_packets(first, 10, all_come=True)), len(await send_packets(second, 10, all_come=True))

        assert await loop.run_in_executor(None, with_new_lab, work) == (10, 10)

    with_new_lab(inner)


TRIAL_NETWORK_PROGRAM = """
import asyncio, sys
from pathlib import Path
from meshkit_chaos.environments.network.isolated.client import IsolatedNetwork
from meshkit_chaos.scenario.environment.model import NetworkSettings

async def main():
    network = IsolatedNetwork(Path(sys.argv[1]), {"trial": "10.0.0.1"})
    process, _ = await network.start(NetworkSettings(), variables={}, tied=True)
    print(process.pid, flush=True)
    await asyncio.sleep(600)

asyncio.run(main())
"""


def test_trial_network_ends_with_its_parent_process(tmp_path: Path) -> None:
    """A runner that is killed while checking for network support leaves neither a process nor a directory."""
    folder = tmp_path / "trial"
    folder.mkdir()
    with subprocess.Popen(
        [sys.executable, "-P", "-c", TRIAL_NETWORK_PROGRAM, str(folder)], stdout=subprocess.PIPE, text=True
    ) as asker:
        assert asker.stdout is not None
        keeper = int(asker.stdout.readline())
        assert read_process_stat(keeper) is not None
        asker.kill()
    until = time.monotonic() + 20
    while folder.exists() or (read_process_stat(keeper) or "Z")[0] != "Z":
        assert time.monotonic() < until, f"left: {folder}, process {keeper}"
        time.sleep(0.02)
