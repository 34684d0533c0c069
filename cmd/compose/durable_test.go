package compose_test

import "testing"

func TestDurableKeys(t *testing.T) {
	const keys, port = route + ".routeByShard", `ports: [{published: 81, target: 80, app_protocol: http}]`
	const durable = `{"durable":true,"key":"path:2","keyspace":"shop-web"}`
	runCases(t, []translationCase{
		{"with hosts", web(`expose: [80]`, "    x-paceline: {hosts: [a.example], shardKey: 'path:2', durable: true}"), want{fields: is(keys, durable)}},
		{"with a port", web(port, "    x-paceline: {shardKey: 'path:2', durable: true}"), want{fields: is(keys, durable)}},
		{"turned off", web(port, "    x-paceline: {shardKey: 'path:2', durable: false}"), want{fields: is(keys, "null")}},
		{"in the group's fields", web(port, "    x-paceline: {group: {service: {routeByShard: {key: 'path:2', durable: true}}}}"), want{fields: is(keys+".durable", "true")}},
		{"turns imply them", web(port, "    x-paceline: {shardKey: 'path:2', turns: true}"), want{fields: is(keys, durable)}},
		{"turns are the template's", web(port, "    x-paceline: {shardKey: 'path:2', turns: true}"), want{fields: is("template/shop-web turns", "true")}},
		{"turns without a key", web(port, "    x-paceline: {turns: true}"), want{refusal: "x-paceline.turns needs shardKey"}},
		{"turns without them", web(port, "    x-paceline: {shardKey: 'path:2', turns: true, durable: false}"), want{refusal: "needs durable keys"}},
		{"turns off, and nothing else", web(port, "    x-paceline: {shardKey: 'path:2', turns: false}"), want{refusal: "is for durable keys"}},
		{"raw TCP", web(`ports: ["81:80"]`, "    x-paceline: {shardKey: 'path:2', durable: true}"), want{refusal: "needs an HTTP route"}},
		{"no port", web("x-paceline: {shardKey: 'path:2', durable: true}"), want{refusal: "needs an HTTP route"}},
		{"no key", web(port, "    x-paceline: {durable: true}"), want{refusal: "needs shardKey"}},
		{"only a key", web(port, "    x-paceline: {shardKey: 'path:2'}"), want{refusal: "is for durable keys"}},
		{"a bad key", web(port, "    x-paceline: {shardKey: room, durable: true}"), want{refusal: "must be path:N"}},
	})
}
