"""The parts of OpenID Connect single sign-on that the command and the gateway share (doc/security.md).

::

    fetch       one JSON answer over HTTP, bounded in size and time
    discovery   the addresses that a provider publishes
    claims      pure: rules, and the person that a token's claims describe
    device      `dfs login --sso`: the device flow, through a gateway
"""
