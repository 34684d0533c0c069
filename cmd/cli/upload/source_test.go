package upload_test

import (
	"io"
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/pacelinehq/paceline/cluster/peer"
	"github.com/pacelinehq/paceline/cmd/cli/upload"
)

// inEachForm runs a test with the files as a directory, and as an archive. lines are those of the ignore file.
func inEachForm(t *testing.T, files tree, lines string, test func(*testing.T, result)) {
	t.Helper()
	t.Run("directory", func(t *testing.T) {
		all := maps.Clone(files)
		all[".pacelineignore"] = lines
		test(t, pack(t, upload.Source{Path: writeFolder(t, all)}))
	})
	t.Run("archive", func(t *testing.T) {
		dir := writeFolder(t, tree{"app.tar.gz": gzipOf(t, tarOf(t, files)), ".pacelineignore": lines})
		test(t, pack(t, upload.Source{Path: filepath.Join(dir, "app.tar.gz")}))
	})
}

func TestEnvironmentFilesStayBehind(t *testing.T) {
	uploaded := []string{
		".env.example", ".env-sample", ".env.production.dist", "example.env", ".environment", "env.js", "python/.env/bin/python",
		"composer.json", "lang/en/auth.json", "node_modules/a/.env", "node_modules/@a/b/.npmrc", "lib/site-packages/a/.env", "vendor/a/b/.env",
		"named/.env",
	}
	private := []string{
		".env", ".envrc", ".env.local", ".env.test.local", ".env.production", ".env-staging", "prod.env", "api/.ENV", ".npmrc", "auth.json",
		".env~", ".env.local~", ".npmrc~", "#.env#", "#.npmrc#", ".env.~1~", ".env.swp", ".env.local.swo", "..env.swp", "..env.un~", ".npmrc.swp",
		".env.save.1", ".env___jb_old___", ".env.backup", ".env copy 2", ".env - Copy", ".env_old", "prod.env.bak", "node_modules/.env",
	}
	files := tree{}
	for _, name := range slices.Concat(uploaded, private) {
		files[name] = "A=b"
	}

	inEachForm(t, files, "!named/.env\n!*", func(t *testing.T, got result) {
		slices.Sort(got.names)
		if want := slices.Sorted(slices.Values(uploaded)); !slices.Equal(got.names, want) {
			t.Errorf("the upload has %q, want %q; refusal: %s", got.names, want, got.refusal)
		}
		if strings.Count(got.notes, "leaves out #.env#, #.npmrc#, ..env.swp and 26 more;") != 1 {
			t.Errorf("the notes are %q", got.notes)
		}
	})
}

func TestAnEnvironmentFileMayHaveAnyName(t *testing.T) {
	for lines, want := range map[string][]string{
		"":             {"start"},
		".env":         {"start"},
		"!.env\n!vars": {"api/.env", "local.txt", "start", "vars"},
	} {
		dir := writeFolder(t, tree{"start": "", "api/.env": "-> ../local.txt", "local.txt": "A=b", "vars": "B=c", ".pacelineignore": lines})
		got := pack(t, upload.Source{Path: dir, Private: []string{filepath.Join(dir, "vars"), filepath.Join(dir, "missing")}})
		if !slices.Equal(got.names, want) {
			t.Errorf("with the lines %q, the upload has %q, want %q", lines, got.names, want)
		}
	}
}

func TestOwnKeysAndBackupsAreRefused(t *testing.T) {
	key := peer.NewSecret()
	for name, c := range map[string]struct{ content, want string }{
		"recovery.key":          {key.RecoveryText(), "a recovery key (recovery.key)"},
		"notes [1].txt":         {"# keep this\r\n" + key.Text(), "a cluster key (notes [1].txt)"},
		"utf16":                 {"\xff\xfe" + strings.Join(strings.Split(key.Text(), ""), "\x00") + "\x00", "a cluster key"},
		"node_modules/a/a.json": {`{"key": "` + key.Text() + `"}`, "a cluster key"},
		"monday":                {"age-encryption.org/v1\n-> paceline-recovery x", "a backup (monday)"},
		"state":                 {"PLSNAP", "a snapshot (state)"},
		"test.pem":              {"-----BEGIN PRIVATE KEY-----", ""},
	} {
		t.Run(name, func(t *testing.T) {
			files := tree{name: c.content}
			inEachForm(t, files, "!*", func(t *testing.T, got result) {
				wantRefusal(t, got.refusal, c.want)

				_, advice, _ := strings.Cut(got.refusal, "add the line ")
				line, _, _ := strings.Cut(advice, " to ")
				inEachForm(t, files, line, func(t *testing.T, got result) {
					if !slices.Equal(got.names, []string{name}) {
						t.Errorf("with the line %q, the upload has %q; refusal: %s", line, got.names, got.refusal)
					}
				})
			})
		})
	}
}

func TestASingleMountedFile(t *testing.T) {
	dir := writeFolder(t, tree{
		".env": "A=b", "link": "-> .env", "vars": "B=c", "key": peer.NewSecret().Text(),
		"app.conf": "", ".env.example": "", "named.env": "", ".pacelineignore": "!named.env",
	})
	for name, want := range map[string]string{
		".env": "add the line !/.env to", "link": "is an environment file", "vars": "is an environment file", "key": "is a cluster key",
		"app.conf": "", ".env.example": "", "named.env": "",
	} {
		t.Run(name, func(t *testing.T) {
			source := upload.Source{Path: filepath.Join(dir, name), Private: []string{filepath.Join(dir, "vars")}}
			packer, _, err := upload.PackMount(t.Context(), printerTo(io.Discard), source)
			must(t, err)

			_, err = packer(io.Discard)
			wantRefusal(t, refusalOf(t, err), want)
		})
	}
}
