package main

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"strconv"
	"strings"
)

// storeIndexes is the service with turns whose keys also declare entries, ask questions and read pages.
const storeIndexes = "indexes"

// The first letters of a key choose what a POST does beside counting. A key with orderPrefix declares entriesOfOrder entries,
// and its query is the number of all entries. Any other key is a plain counter.
const (
	// A booking moves its two entries.
	bookingPrefix = "b"
	// An asker first asks the plain counter with its number.
	askerPrefix = "q"
)

const (
	// entriesOfOrder is also how many entries each user has. They belong to as many orders.
	entriesOfOrder = 100
	pageEntries    = 50
	// entryBytes is the size of an order's entry: the name of its index, the JSON of its at, and its key.
	entryBytes = 80

	userIndex   = "by-user"
	unpaidIndex = "unpaid"
	// firstCreated is a time in milliseconds.
	firstCreated = 1_800_000_000_000
)

func orderKey(n int) string { return fmt.Sprintf("%s%015d", orderPrefix, n) }

func userName(n int) string { return fmt.Sprintf("customer-%08d@mail.example.com", n) }

// orderEntry returns one of so many entries.
func orderEntry(n, entries int) (key, user string, created int64) {
	return orderKey(n / entriesOfOrder), userName(n % (entries / entriesOfOrder)), firstCreated + int64(n)
}

// bookingOwners returns the user and the organisation of a booking. Its entry lies among those of the orders.
func bookingOwners(key string) (user, org string) {
	n, _ := strconv.Atoi(strings.TrimPrefix(key, bookingPrefix)) // the benchmark's keys end with a number
	return userName(n) + ".au", "org-" + strconv.Itoa(n%100)
}

// A GET with one of these queries, which a user follows, reads a page of the user's newest entries, or the page of the whole
// index that ends before the user. One with countQuery counts the index.
const (
	userPageQuery = "of="
	widePageQuery = "before="
	countQuery    = "count"
)

type indexTurn struct {
	counterTurn
	Kind, Key string
	Reads     []struct {
		Status  int
		Entries json.RawMessage
		Count   int64
	}
}

type indexReply struct {
	Status int                     `json:"status,omitzero"`
	Values counterValues           `json:"values,omitzero"`
	Body   any                     `json:"body,omitzero"`
	Index  map[string][]indexEntry `json:"index,omitzero"`
	Read   *indexRead              `json:"read,omitzero"`
}

type indexEntry struct {
	At   []any         `json:"at"`
	Body counterValues `json:"body,omitzero"`
}

type indexRead struct {
	Key     string   `json:"key,omitzero"`
	Index   string   `json:"index,omitzero"`
	Prefix  []string `json:"prefix,omitzero"`
	Before  []string `json:"before,omitzero"`
	Reverse bool     `json:"reverse,omitzero"`
	Limit   int      `json:"limit,omitzero"`
	Count   bool     `json:"count,omitzero"`
}

func replyWithIndexes(_ context.Context, turn indexTurn) indexReply {
	isAsker := strings.HasPrefix(turn.Key, askerPrefix)
	switch {
	case turn.Kind == "question" || (turn.Method == http.MethodGet && turn.Query == ""):
		return indexReply{Body: turn.Values.Count}
	case turn.Method == http.MethodGet:
		return replyWithPage(turn)
	case isAsker && len(turn.Reads) == 0:
		return indexReply{Read: &indexRead{Key: "c" + strings.TrimPrefix(turn.Key, askerPrefix)}}
	case isAsker && turn.Reads[0].Status != http.StatusOK:
		return indexReply{Status: http.StatusUnauthorized}
	}

	values := counterValues{turn.Values.Count + 1}
	return indexReply{Values: values, Body: values.Count, Index: entriesOf(turn, values)}
}

// entriesOf returns what a key declares after a POST; nil for a plain counter.
func entriesOf(turn indexTurn, values counterValues) map[string][]indexEntry {
	if strings.HasPrefix(turn.Key, bookingPrefix) {
		user, org := bookingOwners(turn.Key)
		changed := firstCreated + values.Count
		return map[string][]indexEntry{
			userIndex:   {{At: []any{user, changed}, Body: values}},
			unpaidIndex: {{At: []any{org, changed}}},
		}
	}

	number, isOrder := strings.CutPrefix(turn.Key, orderPrefix)
	if !isOrder {
		return nil
	}
	order, _ := strconv.Atoi(number) // the section checks the number of entries afterwards
	total, _ := strconv.Atoi(turn.Query)

	var list []indexEntry
	for k := range entriesOfOrder {
		_, user, created := orderEntry(order*entriesOfOrder+k, total)
		list = append(list, indexEntry{At: []any{user, created}})
	}
	return map[string][]indexEntry{userIndex: list}
}

func replyWithPage(turn indexTurn) indexReply {
	switch isRead := len(turn.Reads) > 0; {
	case isRead && turn.Query == countQuery:
		return indexReply{Body: turn.Reads[0].Count}
	case isRead:
		return indexReply{Body: turn.Reads[0].Entries}
	case turn.Query == countQuery:
		return indexReply{Read: &indexRead{Index: userIndex, Count: true}}
	}

	read := &indexRead{Index: userIndex, Reverse: true, Limit: pageEntries}
	if user, isOfUser := strings.CutPrefix(turn.Query, userPageQuery); isOfUser {
		read.Prefix = []string{user}
	} else {
		read.Before = []string{strings.TrimPrefix(turn.Query, widePageQuery)}
	}
	return indexReply{Read: read}
}
