package cli

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/pacelinehq/paceline/fsm"
)

// variableFields are the flags that remove variables, and that choose those with references.
func variableFields(cmd *cobra.Command, f *fields) {
	cmd.Flags().StringArray("unset-env", nil, "remove an environment variable, also one from --secret (repeatable)")
	cmd.Flags().StringArray("expand", nil, "replace ${NAME} in this variable's value with another variable, a secret's or a link's (repeatable; others stay)")
	cmd.Flags().StringArray("no-expand", nil, "take this variable's value literally again (repeatable)")
	f.tie(cmd, "expand", "expand", func(c *cobra.Command) (any, error) { return c.Flags().GetStringArray("expand") })
}

// removesVariables reports whether a flag is given that only [app.keepVariables] can turn into a change.
func removesVariables(cmd *cobra.Command) bool {
	return cmd.Flags().Changed("unset-env") || cmd.Flags().Changed("no-expand")
}

// dependsOnVariables reports whether a patch can only be completed, or commented on, with the template's variables.
func dependsOnVariables(cmd *cobra.Command, patch document) bool {
	return removesVariables(cmd) || cmd.Flags().Changed("env-file") || cmd.Flags().Changed("expand") || hasDollarSign(patch)
}

func hasDollarSign(patch document) bool {
	for _, value := range objectAt(patch, "environment") {
		if text, _ := value.(string); strings.Contains(text, "$") {
			return true
		}
	}
	return false
}

// completeVariables is keepVariables for the version that a deploy changes.
func (d *deployment) completeVariables(ctx context.Context, cmd *cobra.Command) error {
	if !dependsOnVariables(cmd, d.template) {
		return nil
	}

	change, err := d.readTemplate(ctx)
	if err != nil {
		return err
	}
	if change.Base == nil {
		change.Base = &fsm.Template{}
	}
	return d.keepVariables(cmd, change.Base, d.template)
}

// keepVariables merges --unset-env, --expand and --no-expand into a patch of base, and names the variables that stay
// although --env-file lacks them.
func (a *app) keepVariables(cmd *cobra.Command, base *fsm.Template, patch document) error {
	if !dependsOnVariables(cmd, patch) {
		return nil
	}

	unset, _ := cmd.Flags().GetStringArray("unset-env")
	for _, name := range unset {
		if err := a.unsetVariable(base, patch, name); err != nil {
			return err
		}
	}
	if cmd.Flags().Changed("env-file") {
		a.tellKeptVariables(base, patch)
	}

	if _, isInFile := patch["expand"]; isInFile && !cmd.Flags().Changed("expand") {
		return nil
	}
	added, _ := cmd.Flags().GetStringArray("expand")
	literal, _ := cmd.Flags().GetStringArray("no-expand")

	// A new value without references, such as the password pa$$word, is meant literally.
	isPlainNow := func(name string) bool {
		value, isSet := objectAt(patch, "environment")[name].(string)
		return isSet && value != base.Environment[name] && !likelyReference.MatchString(value)
	}

	var expand []string
	for _, name := range slices.Concat(slices.DeleteFunc(slices.Clone(base.Expand), isPlainNow), added) {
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
		delete(patch, "expand") // older nodes do not know the field
	}
	return nil
}

// unsetVariable makes a patch remove a variable of base, or the secret that it stands for.
func (a *app) unsetVariable(base *fsm.Template, patch document, name string) error {
	if objectAt(patch, "environment")[name] != nil {
		return &usageError{text: fmt.Sprintf("--unset-env removes %.64s, which this command also sets", name), hint: "remove it from --env or from the file"}
	}

	_, isVariable := base.Environment[name]
	use, isSecret := base.Secrets[name]

	var field string
	switch {
	case isVariable:
		field = "environment"
	case isSecret && !use.InFile() && objectAt(patch, "secrets")[name] == nil:
		field = "secrets"
	default:
		_, _ = printf(a.Err, "note: there is no variable %.64s to remove\n", name)
		return nil
	}

	entries := map[string]any{name: nil}
	maps.Copy(entries, objectAt(patch, field))
	patch[field] = entries
	return nil
}

// objectAt returns a field of a document that is an object, or nil.
func objectAt(d document, field string) map[string]any {
	switch object := d[field].(type) {
	case map[string]any:
		return object
	case document:
		return object
	}
	return nil
}

func (a *app) tellKeptVariables(base *fsm.Template, patch document) {
	var kept []string
	for _, name := range slices.Sorted(maps.Keys(base.Environment)) {
		if _, isNamed := objectAt(patch, "environment")[name]; !isNamed {
			kept = append(kept, name)
		}
	}
	if len(kept) > 0 {
		_, _ = printf(a.Err, "note: not in the env file, but still set: %s; to remove: --unset-env %s\n", strings.Join(kept, ", "), strings.Join(kept, " --unset-env "))
	}
}

// likelyReference matches ${NAME}, and $NAME in upper case. Passwords and hashes have other dollar signs.
var likelyReference = regexp.MustCompile(`\$\{[A-Za-z_][^{}]*\}|\$[A-Z][A-Z0-9]*_[A-Z0-9_]+\b|(^|\W)\$[A-Z]{2,}\b`)

// literalReferences lists the variables of a template's description, or of a patch, that are not expanded but look as if
// they should be.
func literalReferences(d document) (names []string) {
	var t struct {
		Environment map[string]any
		Expand      []string
	}
	raw, err := d.json()
	if err != nil || json.Unmarshal(raw, &t) != nil {
		return nil // sending it reports that
	}

	// The process driver always replaces this one.
	withoutVolumes := strings.NewReplacer("${PACELINE_VOLUMES}", "", "$PACELINE_VOLUMES", "")
	for _, name := range slices.Sorted(maps.Keys(t.Environment)) {
		value, _ := t.Environment[name].(string)
		if likelyReference.MatchString(withoutVolumes.Replace(value)) && !slices.Contains(t.Expand, name) {
			names = append(names, name)
		}
	}
	return names
}

// tellLiteralReferences quotes no value, which may be a password.
func (a *app) tellLiteralReferences(template string, d document) {
	for _, name := range literalReferences(d) {
		_, _ = printf(a.Err, "note: template %s: %s seems to refer to another variable, but is passed as it is; to replace references: --expand %[2]s, or list it under expand\n",
			template, name)
	}
}
