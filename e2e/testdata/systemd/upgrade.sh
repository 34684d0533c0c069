# Runs the test of upgrades in place, which makes its units from the shipped one.
. /check/lib.sh

step "install under $(systemctl --version | head -n 1)"
useradd --system --home-dir /var/lib/paceline --shell /usr/sbin/nologin paceline
install -D -m 644 /check/systemd/paceline.tmpfiles /etc/tmpfiles.d/paceline.conf
systemd-tmpfiles --create paceline.conf
tar --skip-old-files -xf /check/postgres.tar -C /

step "three nodes are upgraded under load"
cd /check/systemd
PACELINE_TIER=nightly PACELINE_BIN=/check/paceline /check/e2e.test -test.v -test.run '^TestUpgradeInPlace$' -unit paceline.service | tee /tmp/output
grep -q '^--- PASS: TestUpgradeInPlace ' /tmp/output || { journalctl -u 'paceline-*' -n 150 -o cat; false; }

finish
