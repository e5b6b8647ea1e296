"""The configuration with which the Caddy proxy serves web.url over HTTPS, and fails over between the nodes.

web.url is the public address of the web pages. A node that `setup` or `join` has installed keeps these files
in DIRECTORY, below its storage.data_dir (server/managed.py). None of them contains a secret.

    Caddyfile, ca-HASH.pem   the files for a Caddy that serves only this site, with `caddy run --watch`
    site.json                a CaddySite, from which cli/setup/caddy.py configures the system's Caddy
"""

from __future__ import annotations

import hashlib
import re
from collections.abc import Iterable
from pathlib import Path
from string import Template
from typing import Annotated
from urllib.parse import urlsplit

import msgspec
from msgspec import Meta

from super_node.raft.settings import Member
from super_node.raft.storage.disk import Disk, replace_file
from super_node.raft.text.formatting import shown_address

DIRECTORY = "caddy"
SITE_FILE = "site.json"
# The data directory of the node that configures the system's Caddy.
SYSTEM_DATA_DIR = Path("/var/lib/super-node")
# cli/setup/caddy.py creates this empty file if it fails to update the system's Caddy.
UPDATE_FAILED = Path("/etc/caddy/super-node/update-failed")
_DOMAIN_PATTERN = r"^([a-z0-9-]{1,63}\.)+[a-z][a-z0-9-]{0,62}\Z"

# The templates use only directives that Caddy 2.6.2, the version in Debian 12, supports.
_SITE = Template("""\
# Written by super node, which overwrites this file when web.url or the members change.

(super-node-upstream) {
	header_up Host {hostport}
	transport http {
		tls_trusted_ca_certs "$ca"
		dial_timeout 2s
		tls_timeout 3s
		response_header_timeout 30s
		# A node closes an idle connection after 10 seconds, and accepts 128 connections.
		keepalive 8s
		max_conns_per_host 50
	}
}

$names {
	# Only a machine that visitors reach asks for a certificate. A standby would fail each validation.
	tls {
		on_demand
	}
	header Strict-Transport-Security max-age=31536000

	# Caddy 2.6 loses a body when it tries the next node. Reading the placeholder keeps a form in memory.
	@small header_regexp Content-Length ^[1-9][0-9]{0,4}$$
	vars @small body {http.request.body}

	route {
$former		# Only the node that runs a job has its progress page.
$jobs
		reverse_proxy $upstreams {
			import super-node-upstream
			lb_policy first
			lb_retries $count
			fail_duration 5s
			health_uri /health/ready
			health_interval 5s
			health_timeout 4s
		}
	}

	# Without a quorum no node is ready, but the pages can still show that.
	handle_errors {
		@repeatable expression `{method} == "GET" || {http.error.status_code} == 503`
		reverse_proxy @repeatable $upstreams {
			import super-node-upstream
			lb_policy round_robin
			lb_try_duration 10s
			health_uri /health/live
			health_interval 20s
		}
	}
}
""")
_FORMER = Template("""\
		# A former domain serves only the jobs that still push to it.
		@former {
			host $names
			not path_regexp /push/([^/]+|-/test|-/lineage)$$
		}
		respond @former "This site has moved to https://$name" 404

""")
_JOBS = Template("""\
		@job$id path_regexp /jobs/$id/[0-9a-f]+$$
		reverse_proxy @job$id $upstream {
			import super-node-upstream
		}
""")


class CaddySite(msgspec.Struct, frozen=True):
    """The values from which a Caddyfile is generated.

    The constraints on the fields prevent a decoded value from injecting directives into the Caddyfile."""

    # The domain of web.url.
    name: Annotated[str, Meta(pattern=_DOMAIN_PATTERN)]
    # The nodes, in the order in which Caddy tries them.
    members: Annotated[tuple[Member, ...], Meta(min_length=1)]
    # The text of ca.pem, the cluster's CA certificate, with which Caddy verifies the nodes.
    ca: str
    # The domains of former values of web.url. A monitored job, such as a cron job, may still send its health
    # reports to an old domain. These domains serve only those reports.
    former_names: tuple[Annotated[str, Meta(pattern=_DOMAIN_PATTERN)], ...] = ()

    def ca_file(self, directory: Path) -> Path:
        """Return the path of the CA file in `directory`.

        The name contains a hash of the content, because `caddy run --watch` detects changes only in the
        Caddyfile. A new CA thus changes the Caddyfile too."""
        return directory / f"ca-{hashlib.sha256(self.ca.encode()).hexdigest()[:16]}.pem"

    def caddyfile(self, directory: Path) -> str:
        """Return the text of the Caddyfile, which refers to the CA file in `directory`."""
        former = _FORMER.substitute(names=" ".join(self.former_names), name=self.name)
        return _SITE.substitute(
            names=", ".join((self.name, *self.former_names)),
            former=former if self.former_names else "",
            ca=self.ca_file(directory.absolute()),
            jobs="".join(
                _JOBS.substitute(id=member.id, upstream=_upstream(member)) for member in self.members
            ),
            upstreams=" ".join(map(_upstream, self.members)),
            count=len(self.members),
        )


def _upstream(member: Member) -> str:
    return f"https://{shown_address((member.host, member.http_port))}"


def served_name(url: str | None) -> str | None:
    """Return the URL's domain if Caddy can serve the URL, and otherwise None.

    The URL must use HTTPS, a domain name and the default port."""
    try:
        parts = urlsplit(url or "")
        port = parts.port
    except ValueError:  # the URL may be malformed, because the ledger does not validate settings
        return None

    if parts.scheme != "https" or port not in (None, 443):
        return None
    if not re.match(_DOMAIN_PATTERN, parts.hostname or ""):
        return None
    return parts.hostname


def write_site(
    data_dir: Path,
    name: str,
    members: Iterable[Member],
    node_id: int,
    ca: str,
    former_urls: Iterable[str] = (),
) -> None:
    """Write the site's files whose content has changed. Caddy tries the node `node_id` first.

    Raise OSError, StorageError or DiskFullError on failure."""
    own_first = sorted(members, key=lambda member: (member.id != node_id, member.id))
    former_names = set(filter(None, map(served_name, former_urls))) - {name}
    site = CaddySite(name, tuple(own_first), ca, tuple(sorted(former_names)))

    directory = data_dir / DIRECTORY
    directory.mkdir(exist_ok=True)
    for path, content in (
        (site.ca_file(directory), ca.encode()),
        (directory / "Caddyfile", site.caddyfile(directory).encode()),
        (directory / SITE_FILE, msgspec.json.encode(site)),
    ):
        if not path.exists() or path.read_bytes() != content:
            replace_file(Disk(), path, content)
