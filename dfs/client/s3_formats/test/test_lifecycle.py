"""Lifecycle rules as S3 and MinIO write them."""

from xml.etree.ElementTree import fromstring

from twisted.trial.unittest import SynchronousTestCase

from dfs.client import ExpiryFilter, ExpiryRule
from dfs.client.errors import BadRequest
from dfs.client.s3_formats.lifecycle import ABORT, ALL_VERSIONS, DAY_MS, LARGER, SMALLER, rule_from_xml
from dfs.protocol.messages import Expiry, table

DAY = "<Expiration><Days>1</Days></Expiration>"
TAG = "<Tag><Key>k</Key><Value>v</Value></Tag>"


def rule(inner):
    return rule_from_xml(fromstring(f'<Rule xmlns="urn:s3"><Status>Disabled</Status>{inner}</Rule>'), "b/")


class RuleTests(SynchronousTestCase):
    def test_whole(self):
        """Every condition arrives, the rule stays disabled, and its bytes never change."""
        sizes = f"<{LARGER}>1</{LARGER}><{SMALLER}>9</{SMALLER}>"
        found = rule(f"<Filter><And>{sizes}<Prefix>p</Prefix>{TAG}</And></Filter>{DAY}")
        self.assertEqual(found, ExpiryRule("b/p", DAY_MS, enabled=False, filter=ExpiryFilter.of([("k", "v")], 1, 9)))
        golden = "0001 0003622f70 0000000005265c00 0000000000000000 0000 00 0000000000000000 0000 00"
        golden += "01 0001 00016b 000176 010000000000000001 010000000000000009"
        self.assertEqual(table.encode(Expiry((found,))), bytes.fromhex(golden))

    def test_idle_elements(self):
        """MinIO's own elements do no harm while they ask for nothing."""
        idle = f"<DelMarkerExpiration/><Expiration><Days>1</Days><{ALL_VERSIONS}>false</{ALL_VERSIONS}></Expiration>"
        self.assertEqual(rule(idle), rule(DAY))

    def test_refusals(self):
        """No part of a rule is dropped."""
        for inner, reason in {
            f"<Expiration><{ALL_VERSIONS}>true</{ALL_VERSIONS}></Expiration>": ALL_VERSIONS,
            "<DelMarkerExpiration><Days>1</Days></DelMarkerExpiration>": "DelMarkerExpiration",
            "<Transition><Days>1</Days></Transition>": "tiers",
            "<Filter><Key>k</Key></Filter>": "Key in Filter",
            "<Filter><Tag/></Filter>": "key of a tag",
            f"<Filter><And>{TAG}{TAG}</And></Filter>": "different keys",
            f"<Filter><{LARGER}>-1</{LARGER}></Filter>": "whole number",
            f"<Filter><And><{LARGER}>5</{LARGER}><{SMALLER}>5</{SMALLER}></And></Filter>": "such a size",
            f"<Filter>{TAG}</Filter><{ABORT}><DaysAfterInitiation>1</DaysAfterInitiation></{ABORT}>": "cannot abort",
            "<Prefix>a</Prefix><Filter><Prefix>b</Prefix></Filter>": "one Prefix",
            DAY: "one whole number",
        }.items():
            self.assertIn(reason, self.assertRaises(BadRequest, rule, inner + DAY).message)
