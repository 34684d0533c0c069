package main

import (
	"context"
	"crypto/sha256"
	"encoding/base64"
	"fmt"
	"math/rand/v2"
	"net/http"
)

// storeLarge is the counter with turns whose keys also have a large value.
const storeLarge = "large"

type largeTurn struct {
	Key, Method string
	Values      largeValues
}

type largeValues struct {
	Count int64  `json:"count"`
	Data  string `json:"data"`
}

type largeReply struct {
	Values largeValues `json:"values,omitzero"`
	Status int         `json:"status,omitempty"`
	Body   int64       `json:"body"`
}

// largeValue is the random text that a key has at a count.
func largeValue(key string, count int64) string {
	random := make([]byte, base64.RawStdEncoding.DecodedLen(largeValueBytes))
	_, _ = rand.NewChaCha8(sha256.Sum256(fmt.Append(nil, key, " ", count))).Read(random)
	return base64.RawStdEncoding.EncodeToString(random)
}

// replyWithLargeValue checks each byte of a key's value. A POST adds one, and replaces the value.
func replyWithLargeValue(_ context.Context, turn largeTurn) largeReply {
	count := turn.Values.Count
	isNew := turn.Values == largeValues{}
	if !isNew && turn.Values.Data != largeValue(turn.Key, count) {
		return largeReply{Status: http.StatusConflict, Body: count}
	}
	if turn.Method == http.MethodGet {
		return largeReply{Body: count}
	}

	count++
	return largeReply{Values: largeValues{count, largeValue(turn.Key, count)}, Body: count}
}
