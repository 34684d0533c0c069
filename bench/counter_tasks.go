package main

import (
	"context"
	"net/http"
	"strings"
	"time"
)

// storeTasks chooses the counter with turns that also has checkouts, slow tasks and timers.
const storeTasks = "tasks"

// The prefixes of the keys that the section checkout uses.
const (
	orderPrefix = "order-"
	slowPrefix  = "slow-"
	timerPrefix = "timer-"
)

// The prefixes of the keys whose turns take napTime or callTime, and of those with a value of bigValueBytes.
const (
	napPrefix  = "nap-"
	callPrefix = "wait5ms-"
	bigPrefix  = "100KB-"

	napTime       = 50 * time.Millisecond
	callTime      = 5 * time.Millisecond
	bigValueBytes = 100_000
)

const (
	// slowTaskTime is how long a slow task runs, unless the measurement ends sooner.
	slowTaskTime = time.Minute
	timerDelay   = time.Second
)

// taskTurn is what the service with tasks reads of a turn.
type taskTurn struct {
	Kind, Key, ID, Method, Query, Body string
	Values                             struct {
		Count  int64
		Client string
	}
}

type jsonObject = map[string]any

// replyWithTasks chooses the handler by the key. Any other key is a plain counter.
func replyWithTasks(ctx context.Context, turn taskTurn) any {
	switch {
	case turn.Method == http.MethodGet:
	case strings.HasPrefix(turn.Key, orderPrefix):
		return orderTurn(turn)
	case strings.HasPrefix(turn.Key, slowPrefix):
		return slowTurn(ctx, turn)
	case strings.HasPrefix(turn.Key, timerPrefix):
		return timerTurn(turn, time.Now())
	case strings.HasPrefix(turn.Key, napPrefix):
		time.Sleep(napTime)
	case strings.HasPrefix(turn.Key, callPrefix):
		time.Sleep(callTime)
	case strings.HasPrefix(turn.Key, bigPrefix):
		count := turn.Values.Count + 1
		return jsonObject{"values": jsonObject{"count": count, "data": strings.Repeat(string(rune('a'+count%26)), bigValueBytes)}, "body": count}
	}
	return countTurn(counterTurn{Method: turn.Method, Values: counterValues{turn.Values.Count}})
}

// orderTurn counts as a checkout does. The request starts a task that returns at once, and the result counts and responds.
func orderTurn(turn taskTurn) jsonObject {
	switch count := turn.Values.Count + 1; turn.Kind {
	case "task":
		return jsonObject{"result": "paid"}
	case "result":
		return jsonObject{"values": jsonObject{"count": count, "client": nil}, "respond": []jsonObject{{"to": turn.Values.Client, "body": count}}}
	default:
		return jsonObject{"values": jsonObject{"client": turn.ID}, "tasks": []jsonObject{{"body": "charge"}}, "defer": true}
	}
}

// slowTurn starts a task that calls the address in the request's query, and waits for its response.
func slowTurn(ctx context.Context, turn taskTurn) jsonObject {
	switch turn.Kind {
	case "task":
		if err := callAPI(ctx, http.DefaultClient, turn.Body, http.MethodGet, "/", nil, nil); err != nil {
			return jsonObject{"error": err.Error()}
		}
		return jsonObject{"result": "done"}
	case "result":
		return jsonObject{}
	default:
		return jsonObject{"body": 0, "tasks": []jsonObject{{"body": turn.Query, "timeout": 2 * slowTaskTime.Seconds()}}}
	}
}

// timerTurn sets a timer. When that rings, the key's count becomes its delay in microseconds, and at least 1.
func timerTurn(turn taskTurn, now time.Time) jsonObject {
	if turn.Kind == "request" {
		due := now.Add(timerDelay).Format(time.RFC3339Nano)
		return jsonObject{"body": 0, "send": []jsonObject{{"to": turn.Key, "body": due, "delay": timerDelay.Seconds()}}}
	}

	due, _ := time.Parse(time.RFC3339Nano, turn.Body) // the request's turn has formatted it
	return jsonObject{"values": jsonObject{"count": max(1, now.Sub(due).Microseconds())}}
}
