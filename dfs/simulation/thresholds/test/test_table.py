"""Each row of the table of thresholds still takes effect."""

import ast
import inspect
from importlib import import_module

from attrs import fields_dict
from twisted.trial.unittest import SynchronousTestCase

import dfs.simulation.serve.hunt  # noqa: F401 - it loads the servers, and so all readers of their constants
from dfs.simulation.thresholds.draw import holders, is_constant, locate
from dfs.simulation.thresholds.table import GROUPS, LEFT_ALONE, Needs

SMALL = {name: values for group in GROUPS for name, values in group.small.items()}

READ_THROUGH_THE_MODULE = {"chunkserver.store.saved.SAVE_INTERVAL": "dfs.chunkserver.server"}
"""The constants that are read only as ``module.NAME``, each with its reader."""


def real_value(name):
    if is_constant(name):
        return getattr(*locate(name))
    module, config, field = name.rsplit(".", 2)
    return fields_dict(getattr(import_module(f"dfs.{module}"), config))[field].default


def reads(nodes, constant):
    """Count where these syntax trees read the constant, by its bare name."""
    names = (inner for node in nodes for inner in ast.walk(node) if isinstance(inner, ast.Name))
    return sum(each.id == constant and isinstance(each.ctx, ast.Load) for each in names)


def why_without_effect(sources, constant):
    """Return why a new value of the constant would not reach the code of these modules, or ""."""
    trees = [ast.parse(source) for source in sources]
    functions = [
        each for tree in trees for each in ast.walk(tree) if isinstance(each, ast.FunctionDef | ast.AsyncFunctionDef)
    ]
    if reads((function.args for function in functions), constant):
        return "a default argument keeps the real value"
    if not reads((statement for function in functions for statement in function.body), constant):
        return "no function reads it"
    return ""


class TableTests(SynchronousTestCase):
    def test_names_exist(self):
        """Each name is in the table once, and is a number in the product."""
        names = [name for group in GROUPS for name in group.small]
        names += [name for row in LEFT_ALONE for name in row.names]
        self.assertEqual(len(names), len(set(names)))
        for name in names:
            self.assertIsInstance(real_value(name), int | float | None, name)

    def test_values_are_small(self):
        """Each lies below the real one.  A field that is 0 by default takes its real value from elsewhere."""
        for name, values in SMALL.items():
            if real := real_value(name):
                self.assertLess(max(values), real, name)

    def test_constants_are_read_when_the_code_runs(self):
        """A constant that only the import reads would be drawn in vain."""
        for name in filter(is_constant, SMALL):
            owner, constant = locate(name)
            sources = [inspect.getsource(each) for each in holders(owner, constant) if ".test." not in each.__name__]
            if name in READ_THROUGH_THE_MODULE:
                reader = inspect.getsource(import_module(READ_THROUGH_THE_MODULE[name]))
                sources.append(reader.replace(".".join(name.split(".")[-2:]), constant))
            self.assertEqual(why_without_effect(sources, constant), "", name)

    def test_constants_without_effect_are_seen(self):
        """The check above can fail."""
        self.assertEqual(why_without_effect(["def f(): return LIMIT"], "LIMIT"), "")
        self.assertIn("no function", why_without_effect(["TWICE = 2 * LIMIT\ndef f(): return TWICE"], "LIMIT"))
        self.assertIn("default", why_without_effect(["def f(): return LIMIT", "def g(n=LIMIT): return n"], "LIMIT"))

    def test_fields_need_serve(self):
        """Only the launcher of `dfs serve` passes fields on, and only those of the two servers' configurations."""
        for group in GROUPS:
            for name in group.small:
                if not is_constant(name):
                    self.assertIn(Needs.SERVE, group.needs, name)
                    self.assertIn(name.split(".")[-2], ("MetaConfig", "ChunkServerConfig"))
