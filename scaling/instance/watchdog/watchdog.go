// Package watchdog kills the command of a console if its node dies.
//
// The kernel closes the files of a dead node, so the command would read the end of its input, and take half of a
// dump for the whole. A watchdog is a small shell that holds that input open too. When the node is gone it kills
// the command's session, and exits only after that has ended.
package watchdog

// Shell runs the scripts.
const Shell = "/bin/sh"

// killFunction defines kill_all, which kills the processes of the sessions in $sessions, and of each session in
// which a process has $marker in its environment. It fails if there were none. All are stopped first, so that
// none sees the end of a pipe from another. It uses only builtins, since an image may have nothing but a shell.
const killFunction = `
is_marked() {
	[ -n "$marker" ] || return
	while read -r line || [ -n "$line" ]; do
		case $line in *"$marker"*) return 0 ;; esac
	done <"$1/environ"
	return 1
}
signal_all() {
	signal=$1 found=
	for dir in /proc/[0-9]*; do
		read -r stat <"$dir/stat" || continue
		set -- ${stat##*) }
		[ "$1" != Z ] && [ "$4" -gt 1 ] || continue
		case " $sessions " in
		*" $4 "*) ;;
		*) is_marked "$dir" && sessions="$sessions $4" || continue ;;
		esac
		found=1
		kill "-$signal" "${dir#/proc/}"
	done
	[ -n "$found" ]
}
kill_all() { signal_all STOP && signal_all STOP && signal_all KILL; }
`

// KillCommand returns a command that kills the sessions of all processes with an entry in their environment, and one
// more session unless that is empty.
func KillCommand(marker, session string) []string {
	return []string{Shell, "-c", killFunction + `marker=$1 sessions=$2; kill_all`, "paceline-kill", marker, session}
}
