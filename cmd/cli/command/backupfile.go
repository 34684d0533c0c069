package command

import (
	"io"
	"strings"

	"github.com/spf13/cobra"

	"github.com/pacelinehq/paceline/cmd/cli/exit"
)

// RecoveryKeyFlag adds --recovery-key-file.
func RecoveryKeyFlag(cmd *cobra.Command) *string {
	return cmd.Flags().String("recovery-key-file", "", "file with the recovery key of the cluster that saved the backup (required)")
}

// OpenBackup opens a backup and reads its recovery key.
func (in *Input) OpenBackup(path, keyFile string) (io.ReadCloser, string, error) {
	if err := CheckArchiveAndKey(path, keyFile); err != nil {
		return nil, "", err
	}
	if keyFile == "" {
		return nil, "", &exit.UsageError{Text: "--recovery-key-file is required", Hint: "it is the file that `paceline cluster recovery-key` has written"}
	}
	if keyFile == "-" && path == "-" {
		return nil, "", exit.Usagef("the backup and the recovery key cannot both be read from standard input")
	}

	key, err := in.ReadKey(keyFile)
	if err != nil {
		return nil, "", err
	}
	file, err := in.Open(path)
	return file, strings.TrimSpace(string(key)), err
}
