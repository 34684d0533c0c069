package templateflags

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/pacelinehq/paceline/cmd/cli/exit"
	"github.com/pacelinehq/paceline/cmd/cli/output"
	"github.com/pacelinehq/paceline/cmd/cli/spec"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/input/dotenv"
	"github.com/pacelinehq/paceline/internal/input/textfile"
)

// secretUses reads --secret and --secret-file of a template.
func secretUses(c *cobra.Command) (any, error) {
	uses := map[string]any{}
	for flag, as := range map[string]string{"secret": fsm.SecretAsVariable, "secret-file": fsm.SecretAsFile} {
		list, err := c.Flags().GetStringArray(flag)
		if err != nil {
			return nil, err
		}
		for _, kv := range list {
			name, secret, ok := strings.Cut(kv, "=")
			if !ok {
				return nil, fmt.Errorf("--%s must be NAME=SECRET, not %q", flag, kv)
			}
			if as == fsm.SecretAsFile && strings.HasPrefix(name, "/") {
				uses[secretFileAt(name)] = map[string]any{"secret": secret, "as": as, "path": name}
				continue
			}
			uses[name] = map[string]any{"secret": secret, "as": as}
		}
	}
	return uses, nil
}

// variableFields are the flags that remove variables, and that choose those with references.
func variableFields(cmd *cobra.Command, f *spec.Fields) {
	cmd.Flags().StringArray("unset-env", nil, "remove an environment variable, also one from --secret (repeatable)")
	cmd.Flags().StringArray("expand", nil, "replace ${NAME} in this variable's value with another variable, a secret's or a link's (repeatable; others stay)")
	cmd.Flags().StringArray("no-expand", nil, "take this variable's value literally again (repeatable)")
	f.Tie(cmd, "expand", "expand", func(c *cobra.Command) (any, error) { return c.Flags().GetStringArray("expand") })
}

// RemovesVariables reports whether --unset-env or --no-expand is given. They set no field until [MergeVariables] has run.
func RemovesVariables(cmd *cobra.Command) bool {
	return cmd.Flags().Changed("unset-env") || cmd.Flags().Changed("no-expand")
}

// dependsOnVariables reports whether [MergeVariables] needs the stored template's variables for a patch.
func dependsOnVariables(cmd *cobra.Command, patch spec.Document) bool {
	return RemovesVariables(cmd) || cmd.Flags().Changed("env-file") || cmd.Flags().Changed("expand") || hasDollarSign(patch)
}

// hasDollarSign reports whether a patch sets a variable to a value that may refer to another variable.
func hasDollarSign(patch spec.Document) bool {
	for _, value := range spec.ObjectAt(patch, "environment") {
		if text, _ := value.(string); strings.Contains(text, "$") {
			return true
		}
	}
	return false
}

// MergeVariables merges --unset-env, --expand and --no-expand into a patch of base, and names the variables that stay
// although --env-file lacks them.
func MergeVariables(out *output.Printer, cmd *cobra.Command, base *fsm.Template, patch spec.Document) error {
	if !dependsOnVariables(cmd, patch) {
		return nil
	}

	unset, _ := cmd.Flags().GetStringArray("unset-env")
	for _, name := range unset {
		if err := unsetVariable(out, base, patch, name); err != nil {
			return err
		}
	}
	if cmd.Flags().Changed("env-file") {
		noteKeptVariables(out, base, patch)
	}

	if _, isInFile := patch["expand"]; isInFile && !cmd.Flags().Changed("expand") {
		return nil
	}
	added, _ := cmd.Flags().GetStringArray("expand")
	literal, _ := cmd.Flags().GetStringArray("no-expand")

	// A new value without references, such as the password pa$$word, is meant literally.
	becomesLiteral := func(name string) bool {
		value, isSet := spec.ObjectAt(patch, "environment")[name].(string)
		return isSet && value != base.Environment[name] && !spec.LikelyReference.MatchString(value)
	}

	var expand []string
	for _, name := range slices.Concat(slices.DeleteFunc(slices.Clone(base.Expand), becomesLiteral), added) {
		if !slices.Contains(expand, name) && !slices.Contains(unset, name) && !slices.Contains(literal, name) {
			expand = append(expand, name)
		}
	}

	switch {
	case len(expand) > 0:
		patch["expand"] = expand
	case len(base.Expand) > 0:
		patch["expand"] = nil
	default:
		delete(patch, "expand")
	}
	return nil
}

// unsetVariable makes a patch remove a variable of base, or the secret that it stands for.
func unsetVariable(out *output.Printer, base *fsm.Template, patch spec.Document, name string) error {
	if spec.ObjectAt(patch, "environment")[name] != nil {
		return &exit.UsageError{Text: fmt.Sprintf("--unset-env removes %.64s, which this command also sets", name), Hint: "remove it from --env or from the file"}
	}

	_, isVariable := base.Environment[name]
	use, isSecret := base.Secrets[name]

	var field string
	switch {
	case isVariable:
		field = "environment"
	case isSecret && !use.InFile() && spec.ObjectAt(patch, "secrets")[name] == nil:
		field = "secrets"
	default:
		out.Notef("note: there is no variable %.64s to remove", name)
		return nil
	}

	entries := map[string]any{name: nil}
	maps.Copy(entries, spec.ObjectAt(patch, field))
	patch[field] = entries
	return nil
}

// noteKeptVariables names the stored variables that stay, although --env-file lacks them.
func noteKeptVariables(out *output.Printer, base *fsm.Template, patch spec.Document) {
	var kept []string
	for _, name := range slices.Sorted(maps.Keys(base.Environment)) {
		if _, isNamed := spec.ObjectAt(patch, "environment")[name]; !isNamed {
			kept = append(kept, name)
		}
	}
	if len(kept) > 0 {
		out.Notef("note: not in the env file, but still set: %s; to remove: --unset-env %s", strings.Join(kept, ", "), strings.Join(kept, " --unset-env "))
	}
}

// EnvFiles returns the paths of --env-file; none for a command without that flag.
func EnvFiles(cmd *cobra.Command) []string {
	paths, _ := cmd.Flags().GetStringArray("env-file")
	return paths
}

// EnvFileField adds --env-file. Call it after adding --env: it overwrites that flag's field with the variables of the files, in
// their order, and then of --env.
func EnvFileField(cmd *cobra.Command, f *spec.Fields) {
	paths := cmd.Flags().StringArray("env-file", nil, "file with environment variables, one NAME=VALUE per line (repeatable); --env takes precedence")
	f.Tie(cmd, "env-file", "environment", func(c *cobra.Command) (any, error) {
		environment := map[string]any{}
		for _, path := range *paths {
			variables, err := readEnvFile(path)
			if err != nil {
				return nil, err
			}
			for name, value := range variables {
				environment[name] = value
			}
		}
		return environment, spec.AddPairs(c, "env", environment)
	})
}

func readEnvFile(path string) (map[string]string, error) {
	file, err := textfile.Open(path)
	if err != nil {
		return nil, err
	}
	defer func() { _ = file.Close() }()

	return dotenv.Read(file, path)
}
