"""How the API's worker registers a system that is already running."""

import multiprocessing
import os

from meshkit_chaos.api.worker import Caller
from meshkit_chaos.api.worker_tasks import hold_environment
from tests.support.environments.kubernetes.kube_test_cluster import write_environment_file, write_json


def test_systems_with_the_same_name_get_their_own_ids(tmp_path, monkeypatch):
    """The id holds a system's lock and dirty mark, so it is the same for one system and differs between two."""
    cluster = {"name": "only", "cluster": {"server": "https://127.0.0.1:1"}}
    config = {"clusters": [cluster], "contexts": [{"name": "only", "context": {"cluster": "only"}}]}
    monkeypatch.setenv("KUBECONFIG", str(write_json(tmp_path / "kubeconfig", config)))
    monkeypatch.setenv("MESHKIT_CHAOS_STATE", str(tmp_path / "state"))

    def register(namespace):
        ours, workers = multiprocessing.Pipe()
        with ours, workers:
            hold_environment(Caller(workers, os.getpid()), write_environment_file(tmp_path, namespace=namespace), {}, False)
            return ours.recv().id

    first, second, again = map(register, ("blue", "green", "blue"))
    assert first == again == "staging"
    assert second != first
