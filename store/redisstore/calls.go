package redisstore

import (
	"cmp"
	"context"
	"errors"
	"slices"

	"github.com/redis/go-redis/v9"
)

// This file sends scripts to Redis: first by their hash, and with their text if the server lacks them. Calls that are sent together
// share a round trip, but each is atomic only by itself, and has its own reply and error.
//
// A change must keep two rules, which go-redis does not keep by itself:
//
//   - A script is never sent again if its reply was lost, because it would run twice. See command.
//   - A call returns when its context is cancelled. See runUntilDone.

// call is one run of a script.
type call struct {
	script *script
	args   []any // of the command EVALSHA
	keys   int   // how many of them are keys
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

// runScript runs one script and returns its reply.
func (rs *redisStore) runScript(ctx context.Context, e effect, s *script, keys []string, args ...any) (any, error) {
	c := newCall(s, keys, args...)
	_, err := rs.runCalls(ctx, e, c)
	return c.reply, err
}

// runCalls runs scripts in one round trip, or in one for each server of a cluster. Each call gets its own reply and error.
// RunCalls returns the first error, and how many calls have succeeded.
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

// runSteps is runCalls for changes that take several steps. It repeats each call while the script asks for that; destroy.lua explains it.
func (rs *redisStore) runSteps(ctx context.Context, calls []*call) (succeeded int, err error) {
	for len(calls) > 0 && err == nil {
		var n int
		n, err = rs.runCalls(ctx, mayChange, calls...)
		succeeded += n
		calls = slices.DeleteFunc(calls, func(c *call) bool { return c.reply != "again" })
	}
	return succeeded, err
}

// result is the result of a call. It is apart from the call, because the caller may have left when Redis replies.
type result struct {
	reply any
	err   error
}

// sendCalls sends the calls. If the server does not know a script yet, it sends the call again with the text of the script.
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
	var places []int
	for i, c := range commands {
		if errorCode(c.Err()) == codeNoScript {
			args := append([]any{"eval", scripts[i].text}, c.Args()[2:]...)
			repeated = append(repeated, command{redis.NewCmd(ctx, args...)})
			places = append(places, i)
		}
	}
	if len(repeated) > 0 {
		rs.sendCommands(ctx, repeated)
		for i, place := range places {
			commands[place] = repeated[i]
		}
	}
	results := make([]result, len(commands))
	for i, c := range commands {
		results[i].reply = c.Val()
		results[i].err = c.Err()
	}
	return results
}

// command is a command that go-redis does not repeat if the reply was lost. If it did, a settle that had succeeded would return
// that its lease is stale.
type command struct{ *redis.Cmd }

// NoRetry implements [redis.Cmder].
func (command) NoRetry() bool { return true }

var errNoReply = errors.New("a command received no reply")

// sendCommands sends commands together. Each has a reply or an error afterwards.
func (rs *redisStore) sendCommands(ctx context.Context, commands []command) {
	if len(commands) == 1 {
		_ = rs.client.Process(ctx, commands[0]) // the command has the error
		return
	}
	pipeline := rs.client.Pipeline()
	for _, c := range commands {
		_ = pipeline.Process(ctx, c) // this only puts it into the pipeline
	}
	_, err := pipeline.Exec(ctx)
	for _, c := range commands {
		if c.Err() == nil && c.Val() == nil { // if the server refuses a new connection, only Exec has the error
			c.SetErr(cmp.Or(err, errNoReply))
		}
	}
}

// runUntilDone runs f and returns when it is done or ctx has ended. It needs a goroutine, because go-redis does not look at ctx
// while it waits for a reply.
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

// runReads runs f, which sends commands that only read. Go-redis may repeat them.
func runReads[T any](ctx context.Context, rs *redisStore, f func() (T, error)) (T, error) {
	return runCommands(ctx, rs, readOnly, f)
}

// runCommands runs f, whose commands must be safe to repeat.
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

// runPipeline sends n commands that only read, in one round trip.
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
