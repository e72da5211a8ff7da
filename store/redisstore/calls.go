package redisstore

import (
	"cmp"
	"context"
	"errors"
	"slices"

	"github.com/redis/go-redis/v9"
)

// This file sends scripts to Redis, first by hash and then in full if the server doesn't have them. Calls that are sent
// together share a round trip, but aren't atomic as a group, and each has its own reply and error.
//
// It enforces two rules that go-redis doesn't:
//
//   - A script is never resent after a lost reply, because it could run twice. See command.
//   - A call returns as soon as its context is cancelled. See runUntilDone.

// call is one invocation of a script.
type call struct {
	script *script
	args   []any // the complete EVALSHA command
	keys   int   // the number of keys in args
	reply  any
	err    error
}

func newCall(s *script, keys []string, args ...any) *call {
	all := make([]any, 0, 3+len(keys)+len(args))
	all = append(all, "evalsha", s.hash, formatInt(int64(len(keys))))
	for _, k := range keys {
		all = append(all, k)
	}
	return &call{script: s, args: append(all, args...), keys: len(keys)}
}

func (rs *redisStore) runScript(ctx context.Context, e effect, s *script, keys []string, args ...any) (any, error) {
	c := newCall(s, keys, args...)
	_, err := rs.runCalls(ctx, e, c)
	return c.reply, err
}

// runCalls runs scripts in one round trip (per server, in a cluster), and sets each call's reply and error. It returns
// the number of calls that succeeded, and the first error.
func (rs *redisStore) runCalls(ctx context.Context, e effect, calls ...*call) (succeeded int, err error) {
	results, err := runUntilDone(ctx, rs, e, func() []result { return rs.sendCalls(ctx, calls) })
	if err != nil {
		for _, c := range calls {
			c.err = err
		}
		return 0, err
	}
	for i, c := range calls {
		c.reply = results[i].reply
		c.err = rs.translateError(results[i].err, e)
		if c.err == nil {
			succeeded++
		} else if err == nil {
			err = c.err
		}
	}
	return succeeded, err
}

// replyAgain is the reply of a script that has done only a part of its work (see destroy.lua and id_index.lua).
const replyAgain = "again"

// runSteps is like runCalls, but repeats each call for as long as the script replies with replyAgain.
func (rs *redisStore) runSteps(ctx context.Context, calls []*call) (succeeded int, err error) {
	for len(calls) > 0 && err == nil {
		var n int
		n, err = rs.runCalls(ctx, mayChange, calls...)
		succeeded += n
		calls = slices.DeleteFunc(calls, func(c *call) bool { return c.reply != replyAgain })
	}
	return succeeded, err
}

// result is a call's outcome. It is separate from call because a cancelled caller may already have returned by the time
// Redis replies.
type result struct {
	reply any
	err   error
}

// sendCalls sends the calls by script hash, and resends those that fail with NOSCRIPT with the script's full text.
func (rs *redisStore) sendCalls(ctx context.Context, calls []*call) []result {
	commands := make([]command, len(calls))
	scripts := make([]*script, len(calls))
	for i, c := range calls {
		var args []any
		scripts[i], args = c.fitRequest()
		commands[i] = command{redis.NewCmd(ctx, args...)}
	}
	rs.sendCommands(ctx, commands)
	var repeated []command
	var indexes []int
	for i, c := range commands {
		if errorCode(c.Err()) == codeNoScript {
			args := append([]any{"eval", scripts[i].text}, c.Args()[2:]...)
			repeated = append(repeated, command{redis.NewCmd(ctx, args...)})
			indexes = append(indexes, i)
		}
	}
	if len(repeated) > 0 {
		rs.sendCommands(ctx, repeated)
		for i, index := range indexes {
			commands[index] = repeated[i]
		}
	}
	results := make([]result, len(commands))
	for i, c := range commands {
		results[i].reply = c.Val()
		results[i].err = c.Err()
	}
	return results
}

// command is a command that go-redis won't retry after a lost reply. Otherwise, retrying a successful settlement would
// wrongly report a stale lease.
type command struct{ *redis.Cmd }

// NoRetry implements [redis.Cmder].
func (command) NoRetry() bool { return true }

var errNoReply = errors.New("a command received no reply")

// sendCommands sends commands in one pipeline, and leaves each with either a reply or an error.
func (rs *redisStore) sendCommands(ctx context.Context, commands []command) {
	if len(commands) == 1 {
		_ = rs.client.Process(ctx, commands[0]) // the error is also stored in the command
		return
	}
	pipeline := rs.client.Pipeline()
	for _, c := range commands {
		_ = pipeline.Process(ctx, c) // only queues the command
	}
	_, err := pipeline.Exec(ctx)
	for _, c := range commands {
		if c.Err() == nil && c.Val() == nil { // if the server refused the connection, only Exec reports the error
			c.SetErr(cmp.Or(err, errNoReply))
		}
	}
}

// runUntilDone runs f, and returns when f finishes or ctx is cancelled. It needs a goroutine, because go-redis ignores
// cancellation while it waits for a reply.
func runUntilDone[T any](ctx context.Context, rs *redisStore, e effect, f func() T) (value T, err error) {
	if ctx.Done() == nil {
		return f(), nil
	}
	done := make(chan T, 1)
	rs.life.Go(func() { done <- f() })
	select {
	case value = <-done:
		return value, nil
	case <-ctx.Done():
		return value, rs.translateError(ctx.Err(), e)
	}
}

// runReads runs f, which must send only read commands, since go-redis may retry them.
func runReads[T any](ctx context.Context, rs *redisStore, f func() (T, error)) (T, error) {
	return runCommands(ctx, rs, readOnly, f)
}

// runCommands runs f, whose commands must be safe for go-redis to retry.
func runCommands[T any](ctx context.Context, rs *redisStore, e effect, f func() (T, error)) (T, error) {
	type answer struct {
		value T
		err   error
	}
	a, err := runUntilDone(ctx, rs, e, func() answer {
		value, err := f()
		return answer{value, err}
	})
	if err != nil {
		return a.value, err
	}
	return a.value, rs.translateError(a.err, e)
}

// runPipeline sends n read commands in one round trip.
func runPipeline[C redis.Cmder](ctx context.Context, rs *redisStore, n int, queue func(redis.Pipeliner, int) C) ([]C, error) {
	return runReads(ctx, rs, func() ([]C, error) {
		pipeline := rs.client.Pipeline()
		commands := make([]C, n)
		for i := range commands {
			commands[i] = queue(pipeline, i)
		}
		_, err := pipeline.Exec(ctx)
		return commands, err
	})
}

func firstError(calls []*call) error {
	for _, c := range calls {
		if c.err != nil {
			return c.err
		}
	}
	return nil
}
