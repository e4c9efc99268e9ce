"""An in-memory copy of the Deny statements of all bucket policies, so that a request by name costs no read."""

from collections.abc import Iterable, Mapping

from attrs import field, frozen

from dfs.kv.interfaces import IKeyValueStore
from dfs.metaserver.tables.schema import FOLDERS
from dfs.protocol.messages import Layer, PublicPolicy, Rule
from dfs.protocol.messages.folders import top_folder
from dfs.protocol.rights.evaluation import Rules
from dfs.protocol.rights.statements import binding_denials

PAGE = 256  # folders in one read


@frozen(eq=False)
class BucketDenials:
    """An immutable view, which any thread may read.  The state machine replaces it when a Deny changes.

    :ivar binding: by top folder, the denials that hold for every key.
    :ivar not_binding: the top folders whose denials limit only what is public.
    :ivar unclear: by top folder, the public rules that an upgrade could not tie to a folder.  Status shows them.
    """

    binding: Mapping[str, Rules] = field(factory=dict)
    not_binding: frozenset[str] = frozenset()
    unclear: Mapping[str, tuple[Rule, ...]] = field(factory=dict)

    def of(self, names: Iterable[str]) -> list[Rules]:
        """The binding denials of the buckets that these names and prefixes reach."""
        folders = set[str]()
        for name in set(names):
            if folder := top_folder(name):
                folders.add(folder)
            else:
                folders.update(each for each in self.binding if each.startswith(name))
        return [self.binding[each] for each in sorted(folders) if each in self.binding]

    def after(self, changes: Mapping[bytes, bytes | None]) -> BucketDenials:
        """The view after a batch of changes of the tables.  It is this one if no Deny has changed."""
        policies = {}
        for key in [key for key in changes if key[:1] == FOLDERS.letter]:
            value = changes[key]
            policy = FOLDERS.codec.decode(value).settings.public.policy if value else PublicPolicy()
            policies[FOLDERS.parse(key)[-1]] = policy
        return self._with(policies) if policies else self

    def _with(self, policies: Mapping[str, PublicPolicy]) -> BucketDenials:
        changed = {folder: policy for folder, policy in policies.items() if not self._has(folder, policy)}
        if not changed:
            return self
        binding = {folder: rules for folder, rules in self.binding.items() if folder not in changed}
        not_binding = set(self.not_binding.difference(changed))
        unclear = {folder: rules for folder, rules in self.unclear.items() if folder not in changed}
        for folder, policy in changed.items():
            if policy.unclear:
                unclear[folder] = _unclear_rules(policy)
            if denials := binding_denials(policy, folder):
                binding[folder] = Rules(Layer(folder, denials), folder)
            elif policy.denials:
                not_binding.add(folder)
        return BucketDenials(binding, frozenset(not_binding), unclear)

    def _has(self, folder: str, policy: PublicPolicy) -> bool:
        if self.unclear.get(folder, ()) != _unclear_rules(policy):
            return False
        if folder in self.binding:
            return self.binding[folder].layer.statements == binding_denials(policy, folder)
        if not policy.denials:
            return folder not in self.not_binding
        return folder in self.not_binding and not policy.binds_keys

    @classmethod
    def read(cls, store: IKeyValueStore) -> BucketDenials:
        policies = {}
        start = ""
        while rows := FOLDERS.page(store, PAGE, start=(start,)):
            for folder, record in rows:
                policy = record.settings.public.policy
                if policy.denials or policy.unclear:
                    policies[folder] = policy
            start = rows[-1][0] + "\0"
        return cls()._with(policies)


def _unclear_rules(policy: PublicPolicy) -> tuple[Rule, ...]:
    return tuple(rule for rule in policy.rules if rule.prefix in policy.unclear) if policy.unclear else ()
