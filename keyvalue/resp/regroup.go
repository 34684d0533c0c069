package resp

import (
	"context"
	"slices"

	"github.com/tidwall/redcon"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/keyvalue/store"
	"github.com/pacelinehq/paceline/sharding/replica"
)

// Any two keys can be in one shard of a layout and apart in the next, also those of one slot. So a command with several keys
// is pinned to the layout for which it was made. After a switch the store refuses it, and all that wait behind it. They are
// then grouped for the new layout, and sent again in their order.

// pinned returns a command that runs only in a keyspace's present layout.
func pinned(c store.Command, k *fsm.Keyspace) store.Command {
	c.Shards, c.Generation = k.Shards, k.Generation
	return c
}

func isOutdated(a store.Answer) bool { return a.IsOutdated }

func errorAnswer(text string) store.Answer { return store.Answer{Text: redcon.AppendError(nil, text)} }

// execute returns an answer for each command, in whichever layout it has run.
func (c *client) execute(ctx context.Context, list []store.Command) []store.Answer {
	answers := c.s.cfg.Store.Do(ctx, c.keyspace, list...)
	if !slices.ContainsFunc(answers, isOutdated) {
		return answers
	}

	again, err := c.regroup(ctx, list, answers)
	if err == nil && len(again.commands) > 0 { // else the refusals stand
		again.join(c.execute(ctx, again.commands))
	}
	return answers
}

// regrouping is outdated commands, made anew for a layout.
type regrouping struct {
	batch
	keyspace *fsm.Keyspace
	// answers has the place of each part's answer.
	answers []*store.Answer
	// refusal is the error of a command that was left out, because its keys are apart now; "" if there is none.
	refusal string
}

// regroup makes the commands anew whose answers are outdated. It replaces the answers of those that can no longer run.
func (c *client) regroup(ctx context.Context, list []store.Command, answers []store.Answer) (*regrouping, error) {
	k, err := c.s.cfg.Store.Keyspace(ctx, c.keyspace)
	if err != nil {
		return nil, err
	}

	g := &regrouping{keyspace: k}
	for i, old := range list {
		if !answers[i].IsOutdated {
			continue
		}

		cmd, args, keys := decode(old.Text)
		shards, err := shardsOf(nil, k, keys)
		if err != nil {
			return nil, err
		}

		if refusal := g.add(k, cmd, args, keys, shards); refusal == "" {
			g.answers = append(g.answers, &answers[i])
		} else {
			answers[i] = errorAnswer(refusal)
			g.refusal = refusal
		}
	}
	return g, nil
}

// join replaces the outdated answers, given those to the new commands.
func (g *regrouping) join(results []store.Answer) {
	for i, p := range g.parts {
		own := results[:p.commands]
		results = results[p.commands:]

		answer, isAnswered := p.unmerged(own)
		if !isAnswered {
			answer.Text = p.merge(nil, textsOf(own))
		}
		*g.answers[i] = answer
	}
}

// decode is the inverse of Encode, for a command that [batch.add] has made.
func decode(text string) (cmd *command, args, keys [][]byte) {
	for in := (replica.Reader{B: []byte(text)}); len(in.B) > 0; {
		args = append(args, in.Bytes())
	}

	cmd = commands[string(args[0])]
	if isScript(cmd.name) {
		count, _ := integer(string(args[2]))
		return cmd, args, args[3 : 3+count]
	}
	return cmd, args, cmd.keysAt(args)
}
