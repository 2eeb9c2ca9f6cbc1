"""The remotes of the user's clone."""

import pygit2
import pytest

from codeconvoy.workers.git.clones import remotes_of

URL = "https://git.example.invalid/acme/shop.git"


@pytest.mark.parametrize("folder", ["/srv/shop.git", "../shop", "file:///srv/shop.git"])
def test_a_folder_is_not_a_url_that_a_fleet_could_use(tmp_path, folder):
    repo = pygit2.init_repository(tmp_path)
    repo.remotes.create("origin", folder)
    repo.remotes.create("forge", URL)
    assert [(clone.remote, clone.urls) for clone in remotes_of(repo)] == [("forge", [URL])]
