package cli

import (
	"github.com/spf13/cobra"

	"github.com/pacelinehq/paceline/internal/input/dotenv"
	"github.com/pacelinehq/paceline/internal/input/textfile"
)

// envFileField adds --env-file. It must follow --env, whose place in the document it takes: it sets
// the variables of the files in their order, and then those of --env.
func envFileField(cmd *cobra.Command, f *fields) {
	paths := cmd.Flags().StringArray("env-file", nil, "file with environment variables, one NAME=VALUE per line (repeatable); --env takes precedence")
	f.tie(cmd, "env-file", "environment", func(c *cobra.Command) (any, error) {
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
		return environment, addPairs(c, "env", environment)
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
