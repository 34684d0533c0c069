package agent

import (
	"maps"
	"slices"

	"github.com/pacelinehq/paceline/scaling/driver"
)

// addExtraEnvironment puts the variables of an instance that was launched by hand into its spec, and returns their values.
func (a *Agent) addExtraEnvironment(s *driver.Spec) (values [][]byte) {
	extra := a.cfg.Cluster.State().ExtraEnvironment(s.ID)
	if len(extra) == 0 {
		return nil
	}

	env := map[string]string{} // the spec shares the template's
	maps.Copy(env, s.Environment)
	maps.Copy(env, extra)
	s.Environment = env
	s.Expand = slices.DeleteFunc(slices.Clone(s.Expand), func(name string) bool { _, isExtra := extra[name]; return isExtra })

	// A driver applies its node's --allow-env only to the names that the accepting node has allowed.
	s.AllowedEnv = slices.Concat(s.AllowedEnv, slices.Sorted(maps.Keys(extra)))

	for _, value := range extra {
		values = append(values, []byte(value))
	}
	return values
}
