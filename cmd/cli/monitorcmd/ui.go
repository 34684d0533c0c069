package monitorcmd

import (
	"context"
	"crypto/rand"
	"crypto/subtle"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"net/http/httputil"
	"os/exec"
	"path"
	"runtime"
	"strings"
	"sync"
	"time"

	"github.com/spf13/cobra"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/cmd/cli/command"
	"github.com/pacelinehq/paceline/cmd/cli/output"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/httpapi/signin"
	"github.com/pacelinehq/paceline/internal/sys/linger"
)

// uiHeaderTime is how long a browser may take for the head of a request.
const uiHeaderTime = 10 * time.Second

// machinesHeader has [UI].Machines as JSON, in the response that brings the page the URLs of services.
const machinesHeader = "Paceline-Machines"

// UICommand makes `paceline ui`.
func UICommand(env *command.Env) *cobra.Command {
	var noOpen bool
	var port int
	cmd := env.Verb("ui", "Open the web UI in a browser, already signed in", "paceline ui\npaceline ui --no-open --port 7799", command.Exactly(0),
		func(ctx context.Context, c *client.Client, _ []string) error {
			if _, err := c.Cluster(ctx); err != nil {
				return err
			}
			ended, err := UI{Port: port, NoOpen: noOpen, Machines: env.OuterMachines(ctx), Out: env.Out.Stdout, Err: env.Out.Stderr}.Start(ctx, c)
			if err != nil {
				return err
			}
			if err := <-ended; !errors.Is(err, http.ErrServerClosed) {
				return err
			}
			return nil
		})
	cmd.Flags().BoolVar(&noOpen, "no-open", false, "print the URL instead of opening a browser; safer on a shared machine")
	cmd.Flags().IntVar(&port, "port", 0, "local port to serve the UI on (default: a free port)")
	return cmd
}

// UI serves a cluster's web UI to one browser of this machine.
type UI struct {
	// Port is on loopback; 0 for a free one.
	Port   int
	NoOpen bool
	// Machines give the page the addresses for its links to services, which nodes behind NAT do not know.
	Machines []command.OuterMachine
	// Demo, if set, answers the signed-in browser below /demo/.
	Demo     http.Handler
	Out, Err io.Writer
}

// Start prints the link, opens it, and serves until ctx ends. The channel tells why serving has ended.
func (u UI) Start(ctx context.Context, c *client.Client) (<-chan error, error) {
	l, err := net.Listen("tcp", fmt.Sprintf("127.0.0.1:%d", u.Port))
	if err != nil {
		return nil, err
	}
	gateway := newUIGateway(c, l.Addr().String(), u.Demo, u.Machines)
	link := "http://" + gateway.host + "/ui/#login=" + gateway.key
	if u.Demo != nil {
		link += "&demo"
	}
	_, _ = output.Printf(u.Out, "the web UI is at %s\nthe URL works only once, and the UI is available while this command runs; press Ctrl-C to stop\n", link)
	if !u.NoOpen {
		openBrowser(link)
	}
	s := &http.Server{Handler: linger.Handler(gateway), ReadHeaderTimeout: uiHeaderTime, ErrorLog: log.New(u.Err, "", 0)}
	context.AfterFunc(ctx, func() { _ = s.Close() })
	ended := make(chan error, 1)
	go func() { ended <- s.Serve(l) }()
	return ended, nil
}

func openBrowser(link string) {
	cmd := exec.Command("xdg-open", link)
	switch runtime.GOOS {
	case "darwin":
		cmd = exec.Command("open", link)
	case "windows":
		cmd = exec.Command("rundll32", "url.dll,FileProtocolHandler", link)
	}

	if cmd.Start() == nil { // without a desktop the link is enough
		go func() { _ = cmd.Wait() }()
	}
}

// uiGateway serves the cluster's web UI to one browser of this machine. The browser gets a
// session of this process only; the token stays here.
type uiGateway struct {
	host     string
	sessions signin.Sessions[struct{}]
	pages    *http.CrossOriginProtection
	proxy    *httputil.ReverseProxy
	demo     http.Handler // or nil

	mu  sync.Mutex
	key string // of the link; "" when it was used
}

func newUIGateway(c *client.Client, host string, demo http.Handler, machines []command.OuterMachine) *uiGateway {
	machineList, _ := json.Marshal(machines) // they are names and addresses

	return &uiGateway{
		host: host, demo: demo, key: rand.Text(), pages: http.NewCrossOriginProtection(),
		proxy: &httputil.ReverseProxy{
			Transport: c, FlushInterval: -1, // events go on at once
			ErrorLog: log.New(io.Discard, "", 0), // a broken stream needs no log, because the page reconnects
			Rewrite: func(r *httputil.ProxyRequest) {
				for _, own := range []string{"Cookie", signin.Header, "Origin", "Referer", "Sec-Fetch-Site"} {
					r.Out.Header.Del(own)
				}
			},
			ModifyResponse: func(r *http.Response) error {
				if len(machines) > 0 && r.Request.URL.Path == "/v1/status" {
					r.Header.Set(machinesHeader, string(machineList))
				}
				return nil
			},
			ErrorHandler: func(w http.ResponseWriter, _ *http.Request, err error) {
				refuse(w, http.StatusBadGateway, client.CodeUnreachable, "cannot reach any node: "+err.Error())
			},
		},
	}
}

// ServeHTTP implements [http.Handler].
func (d *uiGateway) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	_, signedIn, _ := d.sessions.Find(r, time.Now())
	switch err := d.pages.Check(r); {
	case r.Host != d.host: // another name may be an attempt at DNS rebinding
		refuse(w, http.StatusForbidden, fsm.Forbidden, "unexpected Host header; use http://"+d.host)
	case err != nil:
		refuse(w, http.StatusForbidden, fsm.Forbidden, "cross-origin requests are not allowed to make changes")
	case r.URL.Path == "/v1/session" && r.Method == http.MethodPost:
		d.signIn(w, r)
	case r.URL.Path == "/v1/session" && r.Method == http.MethodDelete:
		d.sessions.End(r, time.Now())
		w.WriteHeader(http.StatusNoContent)
	case !signedIn && !isUIFile(r):
		refuse(w, http.StatusUnauthorized, fsm.Unauthorized, "this URL was already used or belongs to an earlier session; run `paceline ui` again")
	case d.demo != nil && strings.HasPrefix(r.URL.Path, "/demo/"):
		d.demo.ServeHTTP(w, r)
	default:
		r.Body = http.MaxBytesReader(w, r.Body, command.MaxInput)
		d.proxy.ServeHTTP(w, r)
	}
}

// isUIFile reports whether a request is for a static file of the UI, which needs no session. It accepts only clean paths, so that no
// proxy on the way can read the path as another one.
func isUIFile(r *http.Request) bool {
	return r.Method == http.MethodGet && strings.HasPrefix(r.URL.Path, "/ui/") && r.URL.RawPath == "" && strings.TrimSuffix(r.URL.Path, "/") == path.Clean(r.URL.Path)
}

// signIn exchanges the key in the link for a session. The key works once.
func (d *uiGateway) signIn(w http.ResponseWriter, r *http.Request) {
	sent := strings.TrimPrefix(r.Header.Get("Authorization"), "Bearer ")
	d.mu.Lock()
	good := d.key != "" && subtle.ConstantTimeCompare([]byte(sent), []byte(d.key)) == 1
	if good {
		d.key = ""
	}
	d.mu.Unlock()
	if !good {
		refuse(w, http.StatusUnauthorized, fsm.Unauthorized, "this URL was already used; run `paceline ui` again")
		return
	}
	session := client.SignedIn{Session: d.sessions.Begin(w, r, struct{}{}, time.Now())}
	w.Header().Set("Content-Type", "application/json")
	_ = json.NewEncoder(w).Encode(session) // it fails only if the browser has gone
}

func refuse(w http.ResponseWriter, status int, code fsm.Kind, detail string) {
	w.Header().Set("Content-Type", client.ProblemType)
	w.WriteHeader(status)
	_ = json.NewEncoder(w).Encode(client.Problem{Title: http.StatusText(status), Status: status, Code: code, Detail: detail})
}
