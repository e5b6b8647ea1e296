#!/bin/sh
# The peers of the benchmarks, from apt: redis-server with redis-benchmark, etcd, HAProxy, dnsmasq, nginx, Prometheus
# and blackbox_exporter.
# Nothing is done where they are there already. Debian starts them as services; `systemctl disable --now` ends that.
set -eu

as_root() {
  if [ "$(id -u)" -eq 0 ]; then "$@"; else sudo "$@"; fi
}

have() { command -v "$1" >/dev/null 2>&1; }

PATH=$PATH:/usr/sbin  # where haproxy is
wanted=
have redis-server || wanted="$wanted redis-server"
have redis-benchmark || wanted="$wanted redis-tools"
have haproxy || wanted="$wanted haproxy"
have prometheus-blackbox-exporter || wanted="$wanted prometheus-blackbox-exporter"
have prometheus || wanted="$wanted prometheus"
have nginx || wanted="$wanted nginx-light"
have dnsmasq || wanted="$wanted dnsmasq-base"
have etcd || wanted="$wanted etcd-server"
if [ -n "$wanted" ]; then
  as_root apt-get update -qq
  # shellcheck disable=SC2086
  as_root env DEBIAN_FRONTEND=noninteractive apt-get install -y -qq --no-install-recommends $wanted
fi
