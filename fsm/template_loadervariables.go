package fsm

import (
	"maps"
	"slices"
	"strings"
)

// loaders are environment variables that make programs load code. With one of
// them, whoever writes a template runs any code inside an allowed program. No
// command looks at the list, so another version may have another one.
var loaders = []string{
	"LD_PRELOAD", "LD_AUDIT", "LD_LIBRARY_PATH", "GCONV_PATH",
	"OPENSSL_CONF", "OPENSSL_ENGINES", "OPENSSL_MODULES",
	"BASH_ENV", "ENV", "SHELLOPTS", "BASHOPTS", "PS4", // traces run what stands in PS4
	"PYTHONPATH", "PYTHONHOME", "PYTHONSTARTUP", "PYTHONUSERBASE", "PYTHONPYCACHEPREFIX",
	"PERL5LIB", "PERLLIB", "PERL5OPT", "PERL5DB",
	"RUBYOPT", "RUBYLIB", "GEM_PATH", "GEM_HOME",
	"NODE_OPTIONS", "NODE_PATH",
	"JAVA_TOOL_OPTIONS", "JDK_JAVA_OPTIONS", "_JAVA_OPTIONS", "IBM_JAVA_OPTIONS", "OPENJ9_JAVA_OPTIONS", "CLASSPATH",
	"ERL_FLAGS", "ERL_AFLAGS", "ERL_ZFLAGS",
	"DOTNET_STARTUP_HOOKS", "CORECLR_ENABLE_PROFILING", "CORECLR_PROFILER_PATH",
	"PHPRC", "PHP_INI_SCAN_DIR", "LUA_INIT", "LUA_PATH", "LUA_CPATH",
}

// Loaders returns the variables of an environment that make programs load code.
func Loaders(environment map[string]string) (names []string) {
	for _, name := range slices.Sorted(maps.Keys(environment)) {
		general := name
		if strings.HasPrefix(name, "LUA_") {
			general, _, _ = strings.Cut(name, "_5_") // LUA_INIT_5_4 is that of Lua 5.4
		}
		if slices.Contains(loaders, general) {
			names = append(names, name)
		}
	}
	return names
}

// checkLoaders refuses a new version with variables that the node which
// accepted the command does not allow.
func (c PutTemplate) checkLoaders(level int) error {
	if len(c.RefusedEnv) == 0 || c.Template.environmentRules(level).loadersAreSafe {
		return nil
	}
	err := Errorf(Invalid, "template", c.Template.Name, "is not valid").
		WithHint("leave it out, or start every node with --allow-env %s", strings.Join(c.RefusedEnv, ","))
	for _, name := range c.RefusedEnv {
		err.Fields = append(err.Fields, FieldError{Field: "environment." + name, Message: "makes programs load code, which the asked node does not allow"})
	}
	return err
}
