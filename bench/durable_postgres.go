package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/pacelinehq/paceline/internal/testing/harness"
)

// postgresSettings are those of both servers. The data fits into the buffers, and a commit waits for the standby's disk.
var postgresSettings = []string{
	"listen_addresses=127.0.0.1", "unix_socket_directories=", "max_connections=200", "shared_buffers=1GB", "max_wal_size=8GB",
	"synchronous_commit=on", "synchronous_standby_names=*",
}

// postgresStack is the service on PostgreSQL with one synchronous standby.
type postgresStack struct {
	*peerStack
	// programs is the folder of PostgreSQL's programs, and data the folder with the data of both servers.
	programs, data string
	servers        []*proc
}

// findPostgres returns the folder of PostgreSQL's programs, or "". Debian keeps them out of the path.
func findPostgres() string {
	if folders, _ := filepath.Glob("/usr/lib/postgresql/*/bin"); len(folders) > 0 { // the pattern is valid
		return slices.Max(folders)
	}

	program, err := exec.LookPath("initdb")
	if err != nil {
		return ""
	}
	return filepath.Dir(program)
}

// startPostgresStack starts the stack with the entries of so many orders.
func startPostgresStack(ctx context.Context, o *durableOptions, programs string, entries int) (*stack, error) {
	services, err := newPeerStack(o, peerPostgres)
	if err != nil {
		return nil, err
	}

	s := &postgresStack{peerStack: services, programs: programs}
	stopServices := s.stop
	s.stop = func() {
		stopServices()
		for _, p := range s.servers { // a killed server would leave its shared memory
			p.stop()
		}
		_ = os.RemoveAll(s.data)
	}

	if err := s.startAll(ctx, o, entries); err != nil {
		s.close()
		return nil, fmt.Errorf("start the stack with PostgreSQL: %w", err)
	}
	return &s.stack, nil
}

func (s *postgresStack) startAll(ctx context.Context, o *durableOptions, entries int) error {
	address, err := s.startServers(ctx, o)
	if err != nil {
		return err
	}
	db, err := pgx.Connect(ctx, address)
	if err != nil {
		return err
	}
	defer func() { _ = db.Close(ctx) }()

	err = awaitRows(ctx, db, "the standby", 1, "SELECT count(*) FROM pg_stat_replication WHERE sync_state = 'sync'")
	if err != nil {
		return err
	}
	if err := fillPostgres(ctx, db, entries); err != nil {
		return err
	}

	front, err := loopback()
	if err != nil {
		return err
	}
	if err := s.startBehindHAProxy(ctx, o, fmt.Sprintf(counterHAProxy, front), "counter", peerPostgres, address); err != nil {
		return err
	}
	s.connect(front)

	const others = "SELECT count(*) FROM pg_stat_activity WHERE backend_type = 'client backend' AND pid <> pg_backend_pid()"
	if err := awaitRows(ctx, db, "the services' connections", nodes*postgresPool, others); err != nil {
		return err
	}
	s.noteProcesses(int(db.PgConn().PID()))
	return await(ctx, "HAProxy", func() error { return checkHealth(front) })
}

// startServers returns the address of the primary.
func (s *postgresStack) startServers(ctx context.Context, o *durableOptions) (address string, err error) {
	ports, err := freePorts(2)
	if err != nil {
		return "", err
	}
	address = "postgres://postgres@" + local(ports[0]) + "/postgres?sslmode=disable"

	// The servers may run as another user, who cannot enter the benchmark's own folder.
	if s.data, err = os.MkdirTemp(filepath.Dir(o.dir), "paceline-bench-postgres-"); err != nil {
		return "", err
	}
	if os.Geteuid() == 0 {
		if err := runQuietly(ctx, "chown", "nobody", s.data); err != nil {
			return "", err
		}
	}

	primary, standby := filepath.Join(s.data, "primary"), filepath.Join(s.data, "standby")
	if err := runQuietly(ctx, s.command("initdb", "-D", primary, "-U", "postgres", "--auth", "trust", "--no-locale", "--no-sync")...); err != nil {
		return "", err
	}
	if err := s.startServer(ctx, primary, ports[0]); err != nil {
		return "", err
	}
	if err := runQuietly(ctx, s.command("pg_basebackup", "-d", address, "-D", standby, "--write-recovery-conf", "--checkpoint", "fast")...); err != nil {
		return "", err
	}
	return address, s.startServer(ctx, standby, ports[1])
}

// command returns the command line of one of PostgreSQL's programs, which refuse to run as root.
func (s *postgresStack) command(program string, args ...string) []string {
	line := append([]string{filepath.Join(s.programs, program)}, args...)
	if os.Geteuid() != 0 {
		return line
	}
	return append([]string{"setpriv", "--reuid", "nobody", "--regid", "nogroup", "--clear-groups"}, line...)
}

func runQuietly(ctx context.Context, line ...string) error {
	if output, err := exec.CommandContext(ctx, line[0], line[1:]...).CombinedOutput(); err != nil {
		return fmt.Errorf("%s: %w: %s", strings.Join(line, " "), err, output)
	}
	return nil
}

func (s *postgresStack) startServer(ctx context.Context, dir string, port int) error {
	line := s.command("postgres", "-D", dir, "-p", strconv.Itoa(port))
	for _, setting := range postgresSettings {
		line = append(line, "-c", setting)
	}

	p := &proc{binary: line[0], args: line[1:], log: filepath.Join(s.dir, filepath.Base(dir)+".log")}
	if err := p.start(); err != nil {
		return err
	}
	s.servers = append(s.servers, p)

	return p.Await(ctx, churnDeadline, func() error {
		return runQuietly(ctx, s.command("pg_isready", "-h", "127.0.0.1", "-p", strconv.Itoa(port), "-U", "postgres")...)
	})
}

// awaitRows waits until a query counts so many rows.
func awaitRows(ctx context.Context, db *pgx.Conn, what string, want int, query string) error {
	return await(ctx, what, func() error {
		var count int
		if err := db.QueryRow(ctx, query).Scan(&count); err != nil {
			return err
		}
		if count != want {
			return fmt.Errorf("there are %d of %d", count, want)
		}
		return nil
	})
}

// fillPostgres stores the orders' entries, and leaves neither the primary nor the standby any work.
func fillPostgres(ctx context.Context, db *pgx.Conn, entries int) error {
	if _, err := db.Exec(ctx, postgresTable); err != nil {
		return err
	}

	rows := pgx.CopyFromSlice(entries, func(n int) ([]any, error) {
		key, user, created := orderEntry(n, entries)
		return []any{key, user, created}, nil
	})
	_, err := db.CopyFrom(ctx, pgx.Identifier{"bookings"}, []string{"key", "customer", "changed"}, rows)
	for _, statement := range []string{postgresIndexes, "VACUUM ANALYZE bookings", "CHECKPOINT"} {
		_, execErr := db.Exec(ctx, statement)
		err = errors.Join(err, execErr)
	}
	if err != nil {
		return err
	}
	return awaitRows(ctx, db, "the standby's replay", 1, "SELECT count(*) FROM pg_stat_replication WHERE replay_lsn = sent_lsn")
}

// noteProcesses makes the servers' CPU time count. It leaves out the processes that end: one backend, and those of autovacuum.
func (s *postgresStack) noteProcesses(ownBackend int) {
	for _, p := range s.servers {
		s.instances = append(s.instances, p.Pid())
		for _, pid := range harness.Children(p.Pid()) {
			title, err := os.ReadFile(fmt.Sprintf("/proc/%d/cmdline", pid))
			if err == nil && pid != ownBackend && !strings.Contains(string(title), "autovacuum worker") {
				s.instances = append(s.instances, pid)
			}
		}
	}
}
