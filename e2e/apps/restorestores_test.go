//go:build linux

package apps_test

import (
	"fmt"
	"slices"
	"strings"
	"sync"
)

const (
	backupRecipesPage = "../../docs/backup-recipes.md"
	// recipePassword replaces the random passwords of that page. The scripts must quote it.
	recipePassword = `it's a "\ password`
)

// backupRecipe is a section of that page, with its program's own client. Its scripts reach a proxy at $HOST and $PORT.
type backupRecipe struct {
	heading, group string
	// ping succeeds also without data. prepare creates what the other scripts need.
	ping, prepare string
	// write stores the number $ROW, and succeeds once that is durable. list prints all numbers.
	write, list string
}

// recipeClients begins every script of a recipe.
const recipeClients = `
psql() { PGPASSWORD=$PASSWORD /usr/lib/postgresql/15/bin/psql -XqAt -v ON_ERROR_STOP=1 -h "$HOST" -p "$PORT" -U shop -d shop "$@"; }
mariadb() { MYSQL_PWD=$PASSWORD command mariadb --no-defaults -BN -h "$HOST" -P "$PORT" -u admin "$@"; }
redis() { REDISCLI_AUTH=$PASSWORD redis-cli -e -h "$HOST" -p "$PORT" "$@"; }
http() { curl -fsS --noproxy '*' "http://$HOST:$PORT$1" "${@:2}"; }
`

// The SQL servers are read by a second user, and PostgreSQL has the rows in a second database.
var backupRecipes = []backupRecipe{
	{
		heading: "PostgreSQL", group: "db", ping: `psql -c "SELECT 1"`,
		prepare: `psql -c "CREATE ROLE reporting LOGIN PASSWORD 'reads'" -c 'CREATE DATABASE books'
			psql -c 'CREATE TABLE prefix (text text)' -c "INSERT INTO prefix VALUES ('CREATE ROLE shop;')"
			psql -d books -c 'CREATE TABLE ledger (id bigint PRIMARY KEY)' -c 'GRANT SELECT ON ledger TO reporting'`,
		write: `psql -d books -c "INSERT INTO ledger VALUES ($ROW)"`,
		list: `[ "$(psql -c 'TABLE prefix')" = 'CREATE ROLE shop;' ]
			PASSWORD=reads psql -U reporting -d books -c 'TABLE ledger'`,
	},
	{
		heading: "MariaDB", group: "mariadb", ping: `mariadb -e "SELECT 1"`,
		prepare: `mariadb -e "CREATE DATABASE books; USE books; CREATE TABLE ledger (id bigint PRIMARY KEY);
			CREATE PROCEDURE list() SELECT id FROM ledger; CREATE USER reporting IDENTIFIED BY 'reads'; GRANT EXECUTE ON books.* TO reporting"`,
		write: `mariadb books -e "INSERT INTO ledger VALUES ($ROW)"`,
		list:  `PASSWORD=reads mariadb -u reporting books -e 'CALL list()'`,
	},
	{heading: "Redis", group: "redis", ping: `redis ping`, write: `redis sadd ledger "$ROW"`, list: `redis smembers ledger`},
	{heading: "SQLite", group: "notes", ping: `http /`, write: `http / -d "$ROW"`, list: `http /`},
	{
		heading: "Uploads", group: "uploads", ping: `http /`,
		write: `echo "$ROW" | http "/$ROW" -X PUT --data-binary @-`,
		list:  `http "/{$(http / | grep -oP 'href="\K\d+' | paste -sd,)}"`, // their contents
	},
}

// store is a deployed recipe, with the ledger of its client.
type store struct {
	backupRecipe
	shop     *shop
	port     int
	password string

	mu      sync.Mutex
	lastRow int
	// acknowledged are the rows that the present data must have.
	acknowledged []string
}

// deploy runs the commands of the recipe's section.
func (st *store) deploy(section string) error {
	const start = "openssl() { printf %s \"$PASSWORD\"; }\n"
	if err := st.try(start + section); err != nil {
		return err
	}

	g, err := st.shop.api.GetGroup(st.shop.ctx, st.group, strong)
	if err != nil {
		return err
	}
	st.port = g.Service.Internal.Port

	if err := st.retry(func() error { return st.try(st.ping) }); err != nil {
		return err
	}
	return st.try(st.prepare)
}

func (st *store) try(script string) error {
	_, err := st.run(script)
	return err
}

// run runs a script against the proxy of the last node, which never has the volumes at first.
func (st *store) run(script string) (string, error) {
	variables := fmt.Sprintf("HOST=%s PORT=%d\nread -r PASSWORD <<'END'\n%s\nEND", st.shop.nodes[2].ip, st.port, st.password)
	return st.shop.shell(variables + recipeClients + script)
}

// retry repeats a script until it succeeds: the proxy's node may be behind the one that has reported a change.
func (st *store) retry(script func() error) error { return poll(st.shop.ctx, patience, script) }

// writeRow sends a row that was never sent before.
func (st *store) writeRow() error {
	st.mu.Lock()
	st.lastRow++
	row := fmt.Sprint(st.lastRow)
	st.mu.Unlock()

	if err := st.try("ROW=" + row + "\n" + st.write); err != nil {
		return err
	}

	st.mu.Lock()
	defer st.mu.Unlock()
	st.acknowledged = append(st.acknowledged, row)
	return nil
}

// writeRows returns some new rows, once they are acknowledged.
func (st *store) writeRows(count int) ([]string, error) {
	for range count {
		if err := st.retry(st.writeRow); err != nil {
			return nil, err
		}
	}

	rows := st.ledger()
	return rows[len(rows)-count:], nil
}

func (st *store) ledger() []string {
	st.mu.Lock()
	defer st.mu.Unlock()
	return slices.Clone(st.acknowledged)
}

// setLedger follows a restore or a revert.
func (st *store) setLedger(rows []string) {
	st.mu.Lock()
	defer st.mu.Unlock()
	st.acknowledged = slices.Clone(rows)
}

// served returns the rows in the first response of a program that can be reached.
func (st *store) served() ([]string, error) {
	if err := st.retry(func() error { return st.try(st.ping) }); err != nil {
		return nil, err
	}

	out, err := st.run(st.list)
	return strings.Fields(out), err
}

// checkOneMoment expects that of some rows, which were written in their order, only the last ones are missing.
func (st *store) checkOneMoment(rows []string) error {
	served, err := st.served()
	if err != nil {
		return err
	}

	for k := 1; k < len(rows); k++ {
		if slices.Contains(served, rows[k]) && !slices.Contains(served, rows[k-1]) {
			return fmt.Errorf("row %s is served without row %s", rows[k], rows[k-1])
		}
	}
	return nil
}

// check expects every row of the ledger, and none of some others.
func (st *store) check(replaced ...string) error {
	want := st.ledger()
	served, err := st.served()
	if err != nil {
		return err
	}

	isServed := func(row string) bool { return slices.Contains(served, row) }
	if lost := slices.DeleteFunc(slices.Clone(want), isServed); len(lost) > 0 {
		return fmt.Errorf("%d of %d acknowledged rows are lost: %v", len(lost), len(want), lost)
	}
	if slices.ContainsFunc(replaced, isServed) {
		return fmt.Errorf("rows of the replaced data are served: %v", replaced)
	}
	return nil
}
