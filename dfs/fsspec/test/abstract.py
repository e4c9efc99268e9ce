"""fsspec's own tests for file systems, on the cluster of DFS_META.  They are written for pytest:
dfs.test.functional.test_fsspec runs them."""

import fsspec
import pytest
from fsspec.tests import abstract


class DfsFixtures(abstract.AbstractFixtures):
    @pytest.fixture
    def fs(self):
        return fsspec.filesystem("dfs")

    @pytest.fixture
    def fs_path(self):
        return "abstract"

    @pytest.fixture
    def fs_glob_edge_cases_files(self, fs, fs_join):
        """Made once, for the many tests that only read it."""
        folder = "edge-cases"
        return fs_join(folder, "source") if fs.exists(folder) else self._glob_edge_cases_files(fs, fs_join, folder)


class TestCopy(abstract.AbstractCopyTests, DfsFixtures):
    """Within the cluster."""


class TestGet(abstract.AbstractGetTests, DfsFixtures):
    """From the cluster."""


class TestPut(abstract.AbstractPutTests, DfsFixtures):
    """Into the cluster."""


class TestPipe(abstract.AbstractPipeTests, DfsFixtures):
    """Bytes."""


class TestOpen(abstract.AbstractOpenTests, DfsFixtures):
    """Files to write."""
