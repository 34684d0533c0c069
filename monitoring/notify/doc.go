// Package notify tells people about the cluster's problems through webhooks.
//
// The leader's [Loop] turns each diagnosis into alerts, and fsm queues an event in the outbox of each notifier
// when an alert fires or ends. One worker per notifier posts those events and then removes them, so delivery is
// at least once. A [Sender] is the only code that sees a URL, and its errors contain no part of one.
package notify
