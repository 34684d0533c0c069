package main

import (
	"context"
	"encoding/json"
	"net/http"
	"strings"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"
)

const peerPostgres = "postgres"

// postgresPool is the number of each service's connections. HAProxy gives a service about a third of the clients.
const postgresPool = saturationConns / 2

// The table has a row for each booking, and one for each entry of an order. A page reads only the index.
const (
	postgresTable   = `CREATE TABLE bookings (key text COLLATE "C", count bigint, customer text COLLATE "C", org text COLLATE "C", changed bigint)`
	postgresIndexes = `
		CREATE UNIQUE INDEX ON bookings (key) WHERE org IS NOT NULL;
		CREATE INDEX ON bookings (customer, changed) INCLUDE (key, count);
		CREATE INDEX ON bookings (org, changed) WHERE org IS NOT NULL`

	postgresBook = `
		INSERT INTO bookings VALUES ($1, 1, $2, $3, $4)
		ON CONFLICT (key) WHERE org IS NOT NULL DO UPDATE SET count = bookings.count + 1, changed = bookings.changed + 1
		RETURNING count`
	postgresCount    = `SELECT count FROM bookings WHERE key = $1 AND org IS NOT NULL`
	postgresUserPage = `SELECT key, customer, changed, count FROM bookings WHERE customer = $1 ORDER BY changed DESC LIMIT $2`
	postgresWidePage = `SELECT key, customer, changed, count FROM bookings WHERE customer < $1 ORDER BY customer DESC, changed DESC LIMIT $2`
)

// postgresService has the bookings and the pages of [replyWithIndexes]. Each request is one prepared statement.
type postgresService struct{ pool *pgxpool.Pool }

func newPostgresService(address string) (http.Handler, error) {
	config, err := pgxpool.ParseConfig(address)
	if err != nil {
		return nil, err
	}
	config.MinConns, config.MaxConns = postgresPool, postgresPool
	pool, err := pgxpool.NewWithConfig(context.Background(), config)
	if err != nil {
		return nil, err
	}

	s, mux := postgresService{pool}, http.NewServeMux()
	mux.HandleFunc("GET /healthz", func(http.ResponseWriter, *http.Request) {})
	mux.HandleFunc("POST /counters/{key}", func(w http.ResponseWriter, r *http.Request) {
		user, org := bookingOwners(r.PathValue("key"))
		s.sendCount(w, r, postgresBook, r.PathValue("key"), user, org, firstCreated+1)
	})
	mux.HandleFunc("GET /counters/{key}", s.get)
	return mux, nil
}

func (s postgresService) get(w http.ResponseWriter, r *http.Request) {
	if user, isOfUser := strings.CutPrefix(r.URL.RawQuery, userPageQuery); isOfUser {
		s.sendPage(w, r, postgresUserPage, user)
		return
	}
	if user, isWide := strings.CutPrefix(r.URL.RawQuery, widePageQuery); isWide {
		s.sendPage(w, r, postgresWidePage, user)
		return
	}
	s.sendCount(w, r, postgresCount, r.PathValue("key"))
}

func (s postgresService) sendCount(w http.ResponseWriter, r *http.Request, statement string, args ...any) {
	var count int64
	err := s.pool.QueryRow(r.Context(), statement, args...).Scan(&count)
	sendCount(w, count, err)
}

// listedEntry is an entry of a page, as a turn gets it.
type listedEntry struct {
	Key  string         `json:"key"`
	At   [2]any         `json:"at"`
	Body *counterValues `json:"body"`
}

func (s postgresService) sendPage(w http.ResponseWriter, r *http.Request, statement, user string) {
	rows, _ := s.pool.Query(r.Context(), statement, user, pageEntries) // the rows have the error
	page, err := pgx.CollectRows(rows, scanEntry)
	if err != nil {
		http.Error(w, err.Error(), http.StatusInternalServerError)
		return
	}
	_ = json.NewEncoder(w).Encode(page)
}

func scanEntry(row pgx.CollectableRow) (e listedEntry, err error) {
	var user string
	var changed int64
	var count *int64
	err = row.Scan(&e.Key, &user, &changed, &count)

	e.At = [2]any{user, changed}
	if count != nil {
		e.Body = &counterValues{*count}
	}
	return e, err
}
