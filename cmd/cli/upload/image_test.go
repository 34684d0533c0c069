package upload_test

import (
	"encoding/json"
	"fmt"
	"path/filepath"
	"testing"

	"github.com/klauspost/compress/zstd"

	"github.com/pacelinehq/paceline/cluster/peer"
	"github.com/pacelinehq/paceline/cmd/cli/upload"
)

const password = "STRIPE_KEY=sk_live_1\n"

// savedImage returns an archive like that of docker save.
func savedImage(t *testing.T, compress func(*testing.T, string) string, layers ...tree) string {
	t.Helper()
	saved := tree{}
	var names []string
	for k, layer := range layers {
		names = append(names, fmt.Sprint("blobs/", k))
		saved[names[k]] = compress(t, tarOf(t, layer))
	}

	manifest, err := json.Marshal([]map[string][]string{{"Layers": names}})
	must(t, err)
	saved["manifest.json"] = string(manifest)
	return tarOf(t, saved)
}

func zstdOf(t *testing.T, content string) string {
	t.Helper()
	encoder, err := zstd.NewWriter(nil, zstd.WithEncoderConcurrency(1))
	must(t, err)
	return string(encoder.EncodeAll([]byte(content), nil))
}

func TestABuiltImage(t *testing.T) {
	key := peer.NewSecret().RecoveryText()
	compressions := map[string]func(*testing.T, string) string{
		"plain": func(_ *testing.T, content string) string { return content }, "gzip": gzipOf, "zstd": zstdOf,
	}

	for name, c := range map[string]struct {
		context, layer tree
		want           string
	}{
		"a copy":               {tree{".env": password}, tree{"app/.env": password}, "contains .env (as /app/.env)"},
		"renamed":              {tree{".env.production": password}, tree{"config": password}, "add the line .env.production to"},
		"an editor's copy":     {tree{"#.env#": password}, tree{"app/#.env#": password}, "add the line /#.env# to"},
		"in a directory":       {tree{".env": password, "api/.env": password}, tree{"app/api/.env": password}, "add the line api/.env to"},
		"two files":            {tree{".env": password, "b.env": "B=1"}, tree{".env": password, "b.env": "B=1"}, "add the lines .env and b.env to"},
		"a link's target":      {tree{".env": "-> local", "local": password}, tree{"app/local": password}, "add the line local to"},
		"in .pacelineignore":   {tree{"api/.env": password, ".pacelineignore": "api/\n.env"}, tree{".env": password}, "add the line api/.env to"},
		"a Compose secret":     {tree{"secret": "hunter2"}, tree{"app/secret": "hunter2"}, "add the line secret to"},
		"npm's token":          {tree{".npmrc": "//a/:_authToken=abc"}, tree{".npmrc": "//a/:_authToken=abc"}, "add the line .npmrc to"},
		"a key":                {nil, tree{"app/recovery.key": key}, "add the line **/recovery.key to"},
		"a named key":          {tree{".pacelineignore": "!/app/recovery.key"}, tree{"app/recovery.key": key}, ""},
		"a named file":         {tree{".env": password, ".pacelineignore": "!/.env"}, tree{"app/.env": password}, ""},
		"another .env":         {tree{".env": password}, tree{"app/.env": "STRIPE_KEY=sk_test_1\n"}, ""},
		"a blank file":         {tree{".env": "\n"}, tree{"app/.env": "\n"}, ""},
		"a copied example":     {tree{".env": password, ".env.example": password}, tree{"app/.env": password}, ""},
		"a package's file":     {tree{"node_modules/a/.env": password}, tree{"node_modules/a/.env": password}, ""},
		"npm's settings":       {tree{".npmrc": "_authToken=${TOKEN}"}, tree{".npmrc": "_authToken=${TOKEN}"}, ""},
		"a short common value": {tree{"secret": "postgres\n"}, tree{"etc/owner": "postgres\n"}, ""},
	} {
		for compression, compress := range compressions {
			t.Run(name+"/"+compression, func(t *testing.T) {
				deletion := tree{".wh.app": ""}
				built := writeFolder(t, tree{"web.tar": savedImage(t, compress, c.layer, deletion)})
				dir := writeFolder(t, c.context)

				got := pack(t, upload.Source{Path: filepath.Join(built, "web.tar"), Context: dir, Private: []string{filepath.Join(dir, "secret")}})
				wantRefusal(t, got.refusal, c.want)
			})
		}
	}
}

func TestASavedImageIsComparedWithTheFilesBesideIt(t *testing.T) {
	dir := writeFolder(t, tree{".env": password, "web.tar": savedImage(t, gzipOf, tree{"app/.env": password})})
	got := pack(t, upload.Source{Path: filepath.Join(dir, "web.tar")})
	wantRefusal(t, got.refusal, "add the line .env to .dockerignore")
}
