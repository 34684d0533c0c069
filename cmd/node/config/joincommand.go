package config

import (
	"regexp"
	"strings"

	"github.com/spf13/pflag"
)

// sharedFlags are the flags that a new node takes over from the one that invites it: they decide
// what it can run, or should be the same on all nodes. None holds a secret, or needs a file.
var sharedFlags = []string{
	"port-base", "profile", "max-voters", "dead-node-grace", "evaluation-interval", "shutdown-delay", "restart-grace",
	"trust-deployers", "allow-artifacts", "allow", "allow-env", "instance-user", "instance-tasks", "instance-ports", "allow-public-instances",
	"docker", "docker-socket", "docker-allow-image", "docker-allow-network", "docker-allow-root", "docker-max-limit",
}

// JoinCommand returns a shell command that starts a node like this one on another machine, with an invitation.
func (c Config) JoinCommand(invitation string) string {
	words := []string{"paceline", "agent", "--data-dir", shellWord(c.DataDir), "--advertise", "auto"}
	for _, flag := range c.changedSharedFlags() {
		words = append(words, flagWords(flag.Name, flag.Value)...)
	}

	words = append(words, c.httpsJoinWords()...)
	words = append(words, "--join", shellWord(invitation))
	return strings.Join(words, " ")
}

// changedSharedFlags returns those of [sharedFlags] that differ from their defaults.
// It fills in the defaults of c, which must be a copy.
func (c *Config) changedSharedFlags() (flags []*pflag.Flag) {
	c.Added = nil // Flags would write to what the original shares with this copy
	own := pflag.NewFlagSet("", pflag.ContinueOnError)
	c.Flags(own)
	defaults := pflag.NewFlagSet("", pflag.ContinueOnError)
	new(Config).Flags(defaults)

	for _, name := range sharedFlags {
		if flag := own.Lookup(name); flag.Value.String() != defaults.Lookup(name).Value.String() {
			flags = append(flags, flag)
		}
	}
	return flags
}

// flagWords returns the arguments that give a flag its value.
func flagWords(name string, value pflag.Value) (words []string) {
	if value.Type() == "bool" {
		return []string{"--" + name}
	}

	for _, item := range flagValues(value) {
		words = append(words, "--"+name, shellWord(item))
	}
	return words
}

// flagValues returns the texts to set a flag to, one after the other.
func flagValues(value pflag.Value) (values []string) {
	list, isList := value.(pflag.SliceValue)
	if !isList {
		return []string{value.String()}
	}

	for _, item := range list.GetSlice() {
		if strings.ContainsAny(item, `,"`) { // the flag's value is read as CSV
			item = `"` + strings.ReplaceAll(item, `"`, `""`) + `"`
		}
		values = append(values, item)
	}
	return values
}

var plainWord = regexp.MustCompile(`^[\w@%+=:,./-]+$`)

// shellWord quotes text for a POSIX shell, if it needs that.
func shellWord(text string) string {
	if plainWord.MatchString(text) {
		return text
	}
	return "'" + strings.ReplaceAll(text, "'", `'\''`) + "'"
}
