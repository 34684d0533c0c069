package main

import (
	"context"
	"fmt"
	"net/http"
)

// chatStack is a chat with its proxies and its store.
type chatStack struct {
	*stack
	// entries are the processes that hold the connections to the first proxy.
	entries []*proc
	// certs is nil for plain HTTP.
	certs *certificates
}

// startChats starts the chat with turns and its baseline, if they are chosen. With certs, their proxies end TLS.
func (o *durableOptions) startChats(ctx context.Context, certs *certificates) (chats []*chatStack, err error) {
	for _, name := range o.systems {
		var s *chatStack
		switch name {
		case stackTurns:
			s, _, err = o.startTurnChat(ctx, certs)
		case peerRedis:
			s, err = o.startRedisChat(ctx, certs)
		default:
			continue
		}

		if err != nil {
			closeChats(chats)
			return nil, err
		}
		chats = append(chats, s)
	}
	return chats, nil
}

func closeChats(chats []*chatStack) {
	for _, s := range chats {
		s.close()
	}
}

func (o *durableOptions) startTurnChat(ctx context.Context, certs *certificates) (*chatStack, *counterCluster, error) {
	system := o.paceline
	system.hasListeners, system.certs = true, certs
	c, err := startCounterCluster(ctx, &system, o.self, o.dir)
	if err != nil {
		return nil, nil, err
	}
	return &chatStack{stack: &c.stack, entries: c.procs[:1], certs: certs}, c, nil
}

// chatHAProxy spreads the connections over the services, as the clients spread theirs over Paceline's nodes.
const chatHAProxy = `global
  nbthread 1
  maxconn %d
defaults
  mode http
  timeout connect 2s
  timeout client 30s
  timeout server 30s
  timeout tunnel 1h
listen rooms
  bind %s
  balance roundrobin
  option forwardfor
`

func (o *durableOptions) startRedisChat(ctx context.Context, certs *certificates) (*chatStack, error) {
	s, err := newPeerStack(o, peerRedis)
	if err != nil {
		return nil, err
	}

	if err := s.startChat(ctx, o, certs); err != nil {
		s.close()
		return nil, fmt.Errorf("start the chat with Redis: %w", err)
	}
	return &chatStack{stack: &s.stack, entries: s.procs[nodes:], certs: certs}, nil
}

// startChat starts the three Redis servers first, and then the services and HAProxy.
func (s *peerStack) startChat(ctx context.Context, o *durableOptions, certs *certificates) error {
	store, err := s.startRedis(ctx, o)
	if err != nil {
		return err
	}
	front, err := loopback()
	if err != nil {
		return err
	}

	bind := front
	if certs != nil {
		bind += haproxyTLS(certs)
	}
	config := fmt.Sprintf(chatHAProxy, idleListeners+saturationConns, bind)
	if err := s.startBehindHAProxy(ctx, o, config, "counter", storeRedisChat, store[0]); err != nil {
		return err
	}

	s.connect(front)
	s.useTLS(certs)
	return await(ctx, "HAProxy", func() error {
		_, err := s.fronts[0].send(http.MethodGet, "/healthz", "", attemptDeadline)
		return err
	})
}
