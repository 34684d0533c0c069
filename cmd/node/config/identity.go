package config

import (
	"fmt"

	"github.com/spf13/pflag"

	"github.com/pacelinehq/paceline/cluster"
	"github.com/pacelinehq/paceline/internal/input/yamlfile"
)

// keepIdentity looks after a node that an earlier release may have started from the same file,
// which read name: 010 as 8. A name is permanent, so the node keeps the one in its data directory.
// Its zone and labels become what the file says, which can change what is placed on it.
func keepIdentity(f *pflag.FlagSet, file string, taken []yamlfile.Field) (warnings []string) {
	warnings = keepDataDir(f, file, taken)
	stored := cluster.NameOf(RaftDir(f.Lookup("data-dir").Value.String()))
	if stored == "" {
		return nil
	}

	warnIfChanged := func(what string, field yamlfile.Field) {
		now, before := field.Value.Text, field.Value.Guessed()
		if now != before {
			warnings = append(warnings, fmt.Sprintf("%s:%d: %s is %q, which earlier releases read as %q; check the groups that select it, and put it in quotes to end this warning",
				file, field.Line, what, now, before))
		}
	}

	for _, field := range taken {
		v := field.Value
		switch {
		case field.Key == "name" && v.Kind == yamlfile.Scalar && v.Text != stored && v.Guessed() == stored:
			_ = f.Set("name", stored) // any text is accepted
			warnings = append(warnings, fmt.Sprintf("%s:%d: the node keeps the name %s of its data directory, which an earlier release made of %s; write name: %q to end this warning",
				file, field.Line, stored, v.Text, stored))
		case field.Key == "zone" && v.Kind == yamlfile.Scalar:
			warnIfChanged("zone", field)
		case field.Key == "label":
			for _, label := range v.Fields {
				warnIfChanged("label "+label.Key, label)
			}
		}
	}
	return warnings
}

// keepDataDir stays with the directory 1 that an earlier release made of data-dir: 01. The node would otherwise start empty.
func keepDataDir(f *pflag.FlagSet, file string, taken []yamlfile.Field) (warnings []string) {
	for _, field := range taken {
		if field.Key != "data-dir" || field.Value.Kind != yamlfile.Scalar {
			continue
		}

		now, before := field.Value.Text, field.Value.Guessed()
		if cluster.NameOf(RaftDir(now)) == "" && cluster.NameOf(RaftDir(before)) != "" {
			_ = f.Set("data-dir", before) // any text is accepted
			warnings = append(warnings, fmt.Sprintf("%s:%d: the node keeps the data directory %s, which an earlier release made of %s; write data-dir: %q to end this warning",
				file, field.Line, before, now, before))
		}
	}
	return warnings
}
