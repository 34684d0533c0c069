package backupcmd

import (
	"cmp"
	"context"
	"errors"
	"io"
	"os"
	"os/signal"
	"strings"
	"syscall"

	"github.com/spf13/cobra"

	"github.com/pacelinehq/paceline/backup/archive"
	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/cmd/cli/command"
	"github.com/pacelinehq/paceline/cmd/cli/exit"
	"github.com/pacelinehq/paceline/cmd/cli/output"
	"github.com/pacelinehq/paceline/internal/sys/userfile"
	"github.com/pacelinehq/paceline/internal/text/format"
	"github.com/pacelinehq/paceline/volumes/volumecopy"
)

func backupExtract(env *command.Env) *cobra.Command {
	cmd := &cobra.Command{
		Use: "extract FILE volume/GROUP", Short: "Take the dump or the files of a group's volumes out of a backup, without a cluster", Args: command.Exactly(2),
		Example: command.Indent("paceline backup extract paceline.backup volume/db --recovery-key-file recovery.key --to dump.sql\n" +
			"paceline backup extract paceline.backup volume/db --recovery-key-file recovery.key --to - | less\n" +
			"paceline backup extract paceline.backup volume/uploads --recovery-key-file recovery.key --to uploads"),
	}
	cmd.Long = cmd.Short + ".\n\nA dump becomes a file. Files go into a new directory, with one for each volume in it; that needs Linux.\n" +
		"They keep their owners only if you are root. Nothing is overwritten, and the name appears only when all is written."
	keyFile := command.RecoveryKeyFlag(cmd)
	to := cmd.Flags().String("to", "", "the file or directory to create, or - to write a dump to standard output (required)")

	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		x := &extraction{out: env.Out, part: args[1], to: *to}
		if strings.HasPrefix(args[0], archive.Volume) && !strings.HasPrefix(args[1], archive.Volume) {
			return &exit.UsageError{Text: "the arguments are swapped: the backup comes first", Hint: "use " + output.ShellWord(args[1]) + " " + output.ShellWord(args[0])}
		}
		if err := cmp.Or(command.CheckFormat(env.Out), x.checkArguments()); err != nil {
			return err
		}
		file, key, err := env.In.OpenBackup(args[0], *keyFile)
		if err != nil {
			return err
		}
		defer func() { _ = file.Close() }()

		ctx, stop := signal.NotifyContext(cmd.Context(), os.Interrupt, syscall.SIGTERM)
		defer stop()
		context.AfterFunc(ctx, stop) // a second signal ends a read that blocks

		x.key = key
		x.meter = newProgressMeter(env.Out)
		return x.run(ctx, file)
	}
	return cmd
}

// extraction takes one part out of a backup.
type extraction struct {
	out           *output.Printer
	part, to, key string
	meter         *progressMeter

	// size describes what was written.
	size string
	// failedAttributes counts the attributes that files could not get, and firstAttributeErr is one of them.
	failedAttributes  int
	firstAttributeErr error
}

func (x *extraction) checkArguments() error {
	switch {
	case !strings.HasPrefix(x.part, archive.Volume):
		return &exit.UsageError{Text: "only volume/GROUP can be extracted", Hint: "`paceline backup verify` lists the volumes of a backup"}
	case x.to == "":
		return &exit.UsageError{Text: "--to is required", Hint: "name a new file for a dump, or a new directory for files"}
	case x.to == "-" && output.IsTerminal(x.out.Stdout):
		return &exit.UsageError{Text: "a dump may be binary, and standard output is a terminal", Hint: "name a file, or redirect the output"}
	}
	return nil
}

func (x *extraction) run(ctx context.Context, file io.Reader) error {
	err := x.extract(ctx, file)
	x.meter.clear()
	if err != nil || x.to == "-" {
		return err
	}

	if x.failedAttributes > 0 {
		x.out.Notef("warning: %s could not be set; the first: %s", format.Count(x.failedAttributes, "attribute"), output.EscapeField(x.firstAttributeErr.Error()))
	}
	return x.out.Say("extracted %s to %s: %s", x.part, x.to, x.size)
}

// extract writes the part to its target: a file, a directory or standard output.
func (x *extraction) extract(ctx context.Context, file io.Reader) error {
	if x.to != "-" {
		return x.read(ctx, file, func(part io.Reader, isFiles bool) error {
			if isFiles {
				return x.writeFiles(ctx, part)
			}
			return x.writeDump(part)
		})
	}

	// A failed dump shows only at its end, when a pipe has passed the data on. So check it first, if the file can be read twice.
	if rewind := rewinder(file); rewind != nil {
		if err := x.read(ctx, file, x.copyDumpTo(io.Discard)); err != nil {
			return err
		}
		if err := rewind(); err != nil {
			return err
		}
	}
	return x.read(ctx, file, x.copyDumpTo(output.Unescaped(x.out.Stdout)))
}

// rewinder returns a function that seeks back to a file's present position; nil if the file cannot seek.
func rewinder(file io.Reader) func() error {
	seeker, isSeeker := file.(io.Seeker)
	if !isSeeker {
		return nil
	}
	start, err := seeker.Seek(0, io.SeekCurrent)
	if err != nil {
		return nil
	}

	return func() error {
		_, err := seeker.Seek(start, io.SeekStart)
		return err
	}
}

// read finds the part in a backup, and passes its content to use. isFiles is false for a dump.
func (x *extraction) read(ctx context.Context, file io.Reader, use func(part io.Reader, isFiles bool) error) error {
	r, err := archive.NewReader(&meteredBackup{file: file, meter: x.meter, interrupted: ctx.Err}, x.key)
	if err != nil {
		return err
	}
	return r.ReadVolume(x.part, func(isFiles bool) error { return use(r, isFiles) })
}

// copyDumpTo returns a callback for read that copies a dump to w, and refuses a part with files.
func (x *extraction) copyDumpTo(w io.Writer) func(io.Reader, bool) error {
	return func(part io.Reader, isFiles bool) error {
		if isFiles {
			return &exit.UsageError{Text: x.part + " has files, and not a dump", Hint: "name a new directory with --to"}
		}

		_, err := io.Copy(w, part)
		return err
	}
}

func (x *extraction) writeDump(part io.Reader) error {
	if strings.HasSuffix(x.to, "/") {
		return &exit.UsageError{Text: x.part + " has a dump, and not files", Hint: "name a new file with --to"}
	}
	f, err := userfile.Create(x.to, userfile.New)
	if err != nil {
		return err
	}
	defer f.Discard()

	bytes, err := io.Copy(f, part)
	if err != nil {
		return err
	}

	x.size = "a dump of " + partSize(0, bytes)
	return f.Commit()
}

// writeFiles unpacks a part into a new directory, which appears only once it is complete.
func (x *extraction) writeFiles(ctx context.Context, part io.Reader) error {
	dir, err := userfile.CreateDir(x.to)
	if err != nil {
		return err
	}
	defer dir.Discard()

	contents, err := volumecopy.Extract(ctx, part, volumecopy.ExtractConfig{
		AsCurrentUser: os.Geteuid() != 0,
		Tree: func(name string) (volumecopy.Tree, error) {
			path, err := dir.Mkdir(name)
			return volumecopy.Tree{Dir: path}, err
		},
		Tolerate: func(problem error) {
			x.failedAttributes++
			x.firstAttributeErr = cmp.Or(x.firstAttributeErr, problem)
		},
	})
	if err != nil {
		return err
	}

	files := int(contents.Files) - len(contents.Trees) // Files also counts each volume's own directory
	x.size = format.Count(files, "file") + " with " + partSize(0, contents.Bytes) + ", in " + output.EscapeField(strings.Join(contents.Trees, ", "))
	return dir.Commit()
}

// meteredBackup shows how much of a file was read, and ends it when the command is interrupted.
type meteredBackup struct {
	file        io.Reader
	meter       *progressMeter
	interrupted func() error
	read        int64
}

// Read implements [io.Reader].
func (m *meteredBackup) Read(b []byte) (int, error) {
	if m.interrupted() != nil {
		return 0, errors.New("interrupted")
	}

	n, err := m.file.Read(b)
	m.read += int64(n)
	m.meter.show(client.BackupProgress{Step: "reading the backup", Bytes: m.read})
	return n, err
}
