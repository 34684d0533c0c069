// Command provisioner is a provisioner for the driver webhook, to copy from; see docs/drivers.md.
//
// Its "machines" are processes, and its "images" the executables of one directory. Keep
// this file, and replace machines.go by calls of your cloud.
package main

import (
	"bytes"
	"context"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"flag"
	"io"
	"log"
	"net"
	"net/http"
	"os"
	"os/signal"
	"path"
	"strconv"
	"strings"
	"syscall"
	"time"
)

const (
	maxOrder = 8 << 20
	maxSkew  = 5 * time.Minute
)

func main() {
	socket := flag.String("socket", "provisioner.sock", "path of the socket to listen on")
	keyFile := flag.String("key-file", "webhook.key", "file of keys, one on each line")
	images := flag.String("images", "images", "directory of the executables that templates may name as their image")
	groups := flag.String("security-groups", "", "those that templates may name, separated by commas")
	flag.Parse()
	keys, err := os.ReadFile(*keyFile)
	if err != nil {
		log.Fatal(err)
	}
	l, err := net.Listen("unix", *socket)
	if err != nil {
		log.Fatal(err)
	}
	c := newCloud(*images, strings.Split(*groups, ","))
	defer c.close()
	server := &http.Server{Handler: handler(bytes.Fields(keys), c), ReadTimeout: 10 * time.Second}
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM, syscall.SIGINT)
	defer stop()
	context.AfterFunc(ctx, func() { _ = server.Close() })
	if err := server.Serve(l); !errors.Is(err, http.ErrServerClosed) {
		log.Print(err)
	}
}

func sign(key, body []byte, lines ...string) string {
	mac := hmac.New(sha256.New, key)
	mac.Write([]byte(strings.Join(lines, "\n") + "\n"))
	mac.Write(body)
	return hex.EncodeToString(mac.Sum(nil))
}

// handler obeys orders that are signed with one of the keys, and signs the answer with the same.
func handler(keys [][]byte, c *cloud) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		body, err := io.ReadAll(http.MaxBytesReader(w, r.Body, maxOrder))
		action, stamp, signature := path.Base(r.URL.Path), r.Header.Get("Paceline-Timestamp"), r.Header.Get("Paceline-Signature")
		for _, key := range keys {
			if err != nil || !hmac.Equal([]byte(signature), []byte(sign(key, body, "request", action, stamp, r.Header.Get("Paceline-Nonce")))) {
				continue
			}
			status, value := answer(c, action, stamp, body)
			raw, _ := json.Marshal(value) // all answers encode
			w.Header().Set("Paceline-Signature", sign(key, raw, "response", signature, strconv.Itoa(status)))
			w.WriteHeader(status)
			_, _ = w.Write(raw)
			return
		}
		http.Error(w, "the signature is not valid", http.StatusUnauthorized)
	}
}

func answer(c *cloud, action, stamp string, body []byte) (int, any) {
	seconds, _ := strconv.ParseInt(stamp, 10, 64) // 0 is too old
	if skew := time.Since(time.Unix(seconds, 0)).Abs(); skew > maxSkew {
		return refuse(http.StatusUnauthorized, "our clocks differ by %s", skew.Round(time.Second))
	}
	var o order
	if err := json.Unmarshal(body, &o); err != nil {
		return refuse(http.StatusBadRequest, "%v", err)
	}
	return c.obey(action, o)
}
