"""Computes the content of a commit. A run stores it for its own commit, and the gate compares other commits with that."""

from msgspec import structs

from meshkit_chaos.environments.tested_files.checkout import Checkout
from meshkit_chaos.environments.tested_files.declarations import Declarations, hash_settings, is_never_system, matches
from meshkit_chaos.verdict.tested_files import SETTINGS, Content, ContentScope, hash_list


def declarations_of(scope: ContentScope) -> Declarations:
    return Declarations(**structs.asdict(scope.selection))


def read_content(checkout: Checkout, commit: str, scope: ContentScope) -> Content:
    """Return the content of a commit or tree. An environment file that git does not have adds no settings."""
    declared, environment = declarations_of(scope), checkout.load_environment(commit, scope.environment_file)
    system = {SETTINGS: hash_settings(environment)} if environment else {}
    test = {}
    for path, entry in checkout.list_entries(commit).items():
        is_stamp = matches(path, declared.stamps)
        if declared.is_system(path) and not is_stamp:
            system[path] = entry
        elif is_stamp or path in scope.test_files or (matches(path, declared.test) and not is_never_system(path)):
            test[path] = entry
    return Content(scope=scope, system=hash_list(system), test=hash_list(test))
