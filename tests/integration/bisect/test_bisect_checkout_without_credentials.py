"""Git LFS files and private submodules in a checkout whose server rejects every request."""

import shutil
from pathlib import Path

import pytest

from meshkit_chaos.base.errors import CannotRun, UsageError
from meshkit_chaos.run.builds.repository import LFS_VARIABLE, SourceRepository
from tests.support.bisect.made_up_repository import MadeUpRepository
from tests.support.history.git_http_server import serve_git

needs_lfs = pytest.mark.skipif(not shutil.which("git-lfs"), reason="no git-lfs: Debian package git-lfs")


@pytest.fixture
def server(tmp_path, repository):
    with serve_git(tmp_path, token="unknown-to-the-job") as url:
        repository.git("remote", "add", "origin", f"{url}/mesh.git")
        yield url


def check_out(name="HEAD"):
    source = SourceRepository.discover(Path())
    source.check_out(source.commit(name), source.root.parent / "tree", variables={})
    return source.root.parent / "tree"


def commit_large_file(repository, name):
    repository.git("lfs", "install", "--local", "--skip-repo")
    repository.commit("Add data", {".gitattributes": "*.bin filter=lfs -text\n", name: f"content of {name}"})


def add_private_submodule(repository, library, server):
    repository.git("-c", "protocol.file.allow=always", "submodule", "add", "--quiet", str(library.folder), "lib")
    repository.git("submodule", "set-url", "lib", f"{server}/library.git")
    repository.git("commit", "--all", "--message", "Use the library")


@needs_lfs
@pytest.mark.usefixtures("server")
def test_only_local_lfs_objects_are_checked_out(repository, caplog):
    """A missing object leaves a pointer file, and a warning names the file."""
    commit_large_file(repository, "a picture.bin")
    commit_large_file(repository, "table.bin")
    for file in Path(".git/lfs/objects").glob("*/*/*"):
        if "picture" in file.read_text():
            file.unlink()
    tree = check_out()
    assert (tree / "table.bin").read_text() == "content of table.bin"
    assert "oid sha256:" in (tree / "a picture.bin").read_text()
    assert not repository.git("-C", str(tree), "status", "--short")
    assert "a picture.bin" in caplog.text


@needs_lfs
def test_lfs_objects_are_downloaded_on_request(repository, tmp_path, monkeypatch):
    """A clone without LFS objects gets them from its origin."""
    commit_large_file(repository, "table.bin")
    repository.git("clone", "--quiet", "--no-checkout", ".", str(tmp_path / "clone"))
    monkeypatch.chdir(tmp_path / "clone")
    monkeypatch.setenv(LFS_VARIABLE, "download")
    assert (check_out() / "table.bin").read_text() == "content of table.bin"


@needs_lfs
@pytest.mark.usefixtures("server")
@pytest.mark.parametrize(("setting", "error"), [("download", CannotRun), ("yes", UsageError)])
def test_impossible_download_is_an_error(repository, monkeypatch, setting, error):
    """A rejected download and an unknown setting both name the variable."""
    commit_large_file(repository, "table.bin")
    shutil.rmtree(".git/lfs/objects")
    monkeypatch.setenv(LFS_VARIABLE, setting)
    with pytest.raises(error) as raised:
        check_out()
    assert LFS_VARIABLE in raised.value.message + raised.value.hint


@needs_lfs
def test_lfs_objects_of_a_submodule_come_from_the_checkout(repository, server, tmp_path):
    """A submodule has an LFS store of its own."""
    library = MadeUpRepository(tmp_path / "library")
    commit_large_file(library, "table.bin")
    add_private_submodule(repository, library, server)
    shutil.rmtree(".git/modules/lib/lfs/objects", ignore_errors=True)
    shutil.copytree(library.folder / ".git/lfs/objects", ".git/modules/lib/lfs/objects")
    assert (check_out() / "lib/table.bin").read_text() == "content of table.bin"


@pytest.mark.parametrize("change", ["status", "mv lib moved", "rm lib", "submodule deinit lib"])
def test_nested_submodules_are_found_by_name(repository, server, tmp_path, change):
    """An earlier commit gets its submodules, even if they have since been moved, removed or deinitialised."""
    add_private_submodule(repository, MadeUpRepository(tmp_path / "library"), server)
    inner = MadeUpRepository(tmp_path / "inner")
    repository.git("-C", "lib", "-c", "protocol.file.allow=always", "submodule", "add", "--quiet", str(inner.folder), "inner")
    repository.git("-C", "lib", "commit", "--message", "Use another library")
    repository.git("commit", "--all", "--message", "Update the library")
    shutil.rmtree(inner.folder)
    repository.git(*change.split())
    assert (check_out() / "lib/inner/election.h").is_file()


@pytest.mark.parametrize("is_checked_out", [True, False])
def test_unavailable_submodule_is_named(repository, server, tmp_path, is_checked_out):
    """The hint names the checkout setting, whether the submodule or only its commit is missing."""
    add_private_submodule(repository, MadeUpRepository(tmp_path / "library"), server)
    repository.git("update-index", "--cacheinfo", f"160000,{'1' * 40},lib")
    repository.git("commit", "--message", "Update the library")
    if not is_checked_out:
        shutil.rmtree("lib")
        shutil.rmtree(".git/modules")
    with pytest.raises(CannotRun, match="1111111111 of the submodule lib") as raised:
        check_out()
    assert "submodules: recursive" in raised.value.hint
