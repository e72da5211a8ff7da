package rheo

import (
	"context"
	"errors"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/rheo-go/rheo/store"
)

// maintenance runs while a client has consumers or receivers, once for all of them. It tells the store that their groups are in use, and
// removes old events from their streams. Several processes do the same work without an agreement: what one has removed, the others no longer
// find.
type maintenance struct {
	client *Client
	cancel context.CancelFunc
	done   sync.WaitGroup
	joined chan struct{} // receives a value when a group has got a consumer

	isFailing bool
	lastSeen  map[string][]int64 // the last sequences of each stream, when it was trimmed last
}

const (
	keepAliveInterval = time.Minute
	trimInterval      = 10 * time.Second
)

func startMaintenance(ctx context.Context, c *Client) *maintenance {
	ctx, cancel := context.WithCancel(ctx)
	m := &maintenance{client: c, cancel: cancel, joined: make(chan struct{}, 1), lastSeen: make(map[string][]int64)}
	m.done.Go(func() { m.run(ctx) })
	if finder, ok := c.ownStore.(store.DueFinder); ok {
		m.done.Go(func() { m.pollIdleGroups(ctx, finder) })
	}
	return m
}

func (m *maintenance) stop() {
	m.cancel()
	m.done.Wait()
}

func (m *maintenance) run(ctx context.Context) {
	keepAlive, trim := time.NewTimer(0), time.NewTimer(0)
	defer keepAlive.Stop()
	defer trim.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-m.joined:
			keepAlive.Reset(0)
		case <-keepAlive.C:
			groups := m.client.listRunning()
			m.callStore(ctx, func(ctx context.Context) error { return m.client.store.KeepAlive(ctx, groups) })
			keepAlive.Reset(keepAliveInterval)
		case <-trim.C:
			trim.Reset(m.trimStreams(ctx))
		}
	}
}

// trimStreams removes old events from all streams whose groups run here. It returns the time until it should do so again.
// That is longer while nothing is appended or removed, so that idle streams cost next to nothing.
func (m *maintenance) trimStreams(ctx context.Context) time.Duration {
	var names []string
	for _, g := range m.client.listRunning() {
		if !slices.Contains(names, g.Stream) {
			names = append(names, g.Stream)
		}
	}
	if len(names) == 0 {
		return keepAliveInterval
	}
	var infos []StreamInfo
	m.callStore(ctx, func(ctx context.Context) (err error) {
		infos, err = m.client.store.Streams(ctx, names...)
		return err
	})
	wait, isDone := keepAliveInterval, true
	for i := range infos {
		if infos[i].Config.hasLimits() && !slices.Equal(infos[i].Last, m.lastSeen[infos[i].Name]) {
			wait, m.lastSeen[infos[i].Name] = trimInterval, infos[i].Last
		}
		m.callStore(ctx, func(ctx context.Context) error {
			removed, err := m.client.Stream(infos[i].Name).trimOld(ctx, &infos[i], func(took time.Duration) {
				const share = 4 // so that it uses at most a fifth of the time
				waitUnlessEnded(share*took, ctx.Done())
			})
			if removed > 0 {
				wait = trimInterval
			}
			if isInterrupted := removed > 0 && ctx.Err() != nil; isInterrupted {
				isDone, err = false, nil
			}
			return err
		})
	}
	if !isDone {
		return 0 // there was more to remove than the time of a call allows
	}
	return backoff{min: wait, max: wait}.delay(1)
}

// callStore makes a call to the store. The next round tries again. If the store cannot be reached, the consumers report it.
func (m *maintenance) callStore(ctx context.Context, call func(context.Context) error) {
	ctx, cancel := context.WithTimeout(ctx, maxCallTime)
	defer cancel()
	err := call(ctx)
	isFailing := err != nil && !isTemporary(err) && !errors.Is(err, ErrNotFound)
	if isFailing && !m.isFailing {
		m.client.logger.LogAttrs(ctx, slog.LevelWarn, "cannot remove old events; trying again from time to time", slog.Any("error", err))
	}
	m.isFailing = isFailing
}

// listRunning returns the groups that have a consumer or a receiver in this process.
func (c *Client) listRunning() []store.GroupName {
	c.mu.Lock()
	defer c.mu.Unlock()
	return groupsOf(slices.Collect(maps.Keys(c.running)))
}
