# Checks /check/paceline.deb. The arguments are its version, and the command that runs the demo.
. /check/lib.sh
version=$1
shift

step "install"
dpkg --install /check/paceline.deb
paceline version | grep -F "$version"
getent passwd paceline
equal "$(property ActiveState)" inactive
equal "$(stat -c %a /etc/paceline/paceline.env /var/cache/paceline | xargs)" "600 700"

for file in bash-completion/completions/paceline zsh/vendor-completions/_paceline fish/vendor_completions.d/paceline.fish \
	doc/paceline/{copyright,THIRD_PARTY_LICENSES,README.md,docs/install.md,deploy/prometheus/alerts.yml}; do
	test -s "/usr/share/$file"
done

step "$*"
cd /root
"$@"

step "the unit runs an instance"
sed -i 's/^PACELINE_ADVERTISE=.*/PACELINE_ADVERTISE=127.0.0.1/' /etc/paceline/paceline.env # there is no other network
systemctl enable --now paceline
eventually paceline health --ready
paceline deploy web --command @sample --check-http /healthz --check-grace 5m --route --min 1 --max 1 --timeout 5m
eventually serves 7780

step "an upgrade keeps the settings, and leaves the command to the operator"
node=$(property MainPID)
dpkg --install /check/paceline.deb | grep 'one node at a time: paceline upgrade'
equal "$(property MainPID)" "$node"
grep -q 127.0.0.1 /etc/paceline/paceline.env
paceline upgrade
test "$(property MainPID)" != "$node"
eventually serves 7780

step "a purge stops the node and its instances, and keeps the data"
dpkg --purge paceline
none_left() { [ -z "$(find /proc -maxdepth 1 -user paceline)" ]; }
eventually none_left
test ! -e /usr/bin/paceline
test ! -L /etc/systemd/system/multi-user.target.wants/paceline.service
test -n "$(ls /var/lib/paceline)"

finish
