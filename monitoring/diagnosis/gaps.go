package diagnosis

import (
	"cmp"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/pacelinehq/paceline/backup/protection"
	"github.com/pacelinehq/paceline/client"
)

// maxJoinAddrs is how many addresses a suggested --join has.
const maxJoinAddrs = 3

// plainAddr matches the addresses that are safe inside single quotes, and in the format of printf.
var plainAddr = regexp.MustCompile(`^[\w.:\[\]-]+$`)

// Gaps returns what the cluster lacks for production. Only admins get them, because nobody else can close them.
//
// A node that may be cut off reports none, because its state may lack what the cluster has. Neither does one that
// is not secured: it is for development, or its status already says so, and the commands need a cluster key.
func Gaps(in Input) []client.StatusGap {
	if !in.IsForAdmin || !in.IsSecured || in.mayBeCutOff() {
		return nil
	}

	in.State = in.State.WithoutCopies() // backups leave them out
	return slices.Concat(backupGap(&in), notifierGap(&in), joinGap(&in))
}

// backupGap reports stored data in a cluster without a schedule. A schedule saves all data that it does not exclude
// on purpose, and its faults are findings.
func backupGap(in *Input) []client.StatusGap {
	if in.State.BackupSchedules.Len() > 0 {
		return nil
	}

	data := slices.Concat(storedKeys(in), storedVolumes(in))
	if len(data) == 0 {
		return nil
	}

	// A directory would need a flag on every voter, and a disk that outlives them, so the command names a bucket.
	commands := []string{
		"paceline secret set backup-key",
		"paceline backup schedule set nightly --at @daily --s3 s3://BUCKET/" + cmp.Or(in.Cluster.Name, "paceline") +
			" --s3-endpoint URL --s3-access-key-id KEY_ID --s3-secret backup-key",
	}
	if in.State.RecoveryKeyID() == "" {
		commands = slices.Insert(commands, 0, "paceline cluster recovery-key ~/recovery.key") // a deploy refuses a folder that has it
	}

	message := fmt.Sprintf("no schedule backs up %s; store a bucket's secret access key, and create one", listNames(data))
	return []client.StatusGap{{Code: client.GapNoBackup, Message: message, Command: strings.Join(commands, "\n")}}
}

// storedKeys names the keyspaces and durable keys that are known to have data on disk.
func storedKeys(in *Input) (names []string) {
	for name, k := range in.State.Keyspaces.All() {
		switch {
		case in.KeyspaceBytes[name] == 0, k.InMemory, k.Staged != nil:
		case k.IsDurable():
			names = append(names, "the durable keys of "+k.Durable)
		default:
			names = append(names, "keyspace "+name)
		}
	}
	return names
}

// storedVolumes names the volumes that may have data, and are not excluded from backups.
func storedVolumes(in *Input) (names []string) {
	for _, vs := range in.State.VolumeSets.All() {
		for _, v := range vs.Attached() {
			state := protection.Of(in.State, vs, v, in.Now).State
			if state != "" && state != client.BackupExcluded {
				names = append(names, "volume "+vs.Title(v.Name))
			}
		}
	}
	return names
}

func notifierGap(in *Input) []client.StatusGap {
	if in.State.Notifiers.Len() > 0 {
		return nil
	}

	return []client.StatusGap{{
		Code:    client.GapNoNotifier,
		Message: "nobody is notified of problems; store the URL of a Slack or Mattermost webhook, and create a notifier; for other receivers, see: paceline docs notifications",
		Command: "paceline secret set ops-hook\npaceline notifier create ops --url-secret ops-hook --format slack",
	}}
}

// joinGap reports the first member that is known to lack a join address, so that users restart one node at a time.
func joinGap(in *Input) []client.StatusGap {
	for _, m := range in.Cluster.Members {
		r := in.Reports[m.Name]
		if !r.LacksJoin || !r.IsRecent(in.Now) {
			continue
		}

		join := joinAddrs(in, m.Name)
		if join == "" {
			continue
		}

		remedy, command := "restart it with its present flags and this one", fmt.Sprintf("paceline agent FLAGS --join '%s'", join)
		if r.HasUnit {
			remedy = "run this as root on its machine"
			command = fmt.Sprintf(`printf '\nPACELINE_JOIN=%s\n' >> /etc/paceline/paceline.env`, join) + "\nsystemctl restart paceline"
		}

		message := fmt.Sprintf("node %s has no other node as a join address, so it would found a second cluster if it lost its data; %s", m.Name, remedy)
		return []client.StatusGap{{Code: client.GapNoJoinAddress, Message: message, Command: command}}
	}
	return nil
}

// joinAddrs returns a value of --join for a node, or "" if it is alone. Voters come first, because other members may come and go.
func joinAddrs(in *Input, node string) string {
	var voters, others []string
	for _, m := range in.Cluster.Members {
		addr := in.PeerAddrs[m.Name]
		switch {
		case m.Name == node, !plainAddr.MatchString(addr):
		case m.Role == "voter":
			voters = append(voters, addr)
		default:
			others = append(others, addr)
		}
	}

	addrs := slices.Concat(voters, others)
	return strings.Join(addrs[:min(len(addrs), maxJoinAddrs)], ",")
}
