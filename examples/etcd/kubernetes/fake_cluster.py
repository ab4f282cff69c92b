"""Try the example without a cluster: a fake API server whose pods are three real etcd processes. Ctrl-C ends it."""

from __future__ import annotations

import asyncio
import signal
import tempfile
from pathlib import Path

import click
import yaml

import meshkit_chaos
from meshkit_chaos.environments.kinds.kubernetes.fake.cluster import process_backed_cluster
from meshkit_chaos.input_files import load_environment_file

PACK = Path(meshkit_chaos.__file__).parent / "packs" / "etcd"
MANIFESTS = list(yaml.safe_load_all((Path(__file__).parent / "k8s" / "etcd.yaml").read_bytes()))


async def serve(folder: Path, *, links: bool, empty: bool) -> None:
    over = asyncio.Event()
    for number in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP):
        asyncio.get_running_loop().add_signal_handler(number, over.set)
    backing = load_environment_file(PACK / ("etcd-network.yaml" if links else "etcd.yaml"))
    async with process_backed_cluster(backing, folder) as cluster:
        await cluster.apply([] if empty else MANIFESTS, "mesh")
        click.echo(f"export KUBECONFIG={cluster.write_kubeconfig()}")
        await over.wait()


@click.command(help=__doc__)
@click.option("--links", is_flag=True, help="Give each pod a network of its own, for faults of links.")
@click.option("--empty", is_flag=True, help="Start no mesh in the namespace `mesh`: for deployed.yaml.")
def main(links: bool, empty: bool) -> None:
    with tempfile.TemporaryDirectory() as folder:
        asyncio.run(serve(Path(folder), links=links, empty=empty))


if __name__ == "__main__":
    main()
