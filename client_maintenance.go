package rheo

import (
	"context"
	"time"

	"github.com/rheo-go/rheo/internal/consumer"
	"github.com/rheo-go/rheo/internal/maintenance"
	"github.com/rheo-go/rheo/internal/retention"
	"github.com/rheo-go/rheo/internal/timeline"
)

// Package internal/maintenance schedules and runs a client's background tasks. Because it cannot import this package,
// this file provides the operations that involve events, streams or groups.

func (c *Client) startMaintenance(ctx context.Context) *maintenance.Tasks {
	return maintenance.Start(ctx, maintenance.Config{
		Client: maintainedClient{c}, Store: c.store, Logger: c.logger, Heartbeats: c.heartbeats,
		ScheduledSoon: c.scheduledSoon,
		CanFindDue:    c.store.canFindDue(), CanFindQuiet: c.store.canFindQuiet(), CanSchedule: c.store.canSchedule(),
	})
}

// maintainedClient implements [maintenance.Client].
type maintainedClient struct{ client *Client }

func (m maintainedClient) ListRuns() []*consumer.Run { return m.client.listRuns() }

func (m maintainedClient) TakeReadCounts() map[string]int { return m.client.consumers.TakeReadCounts() }

func (m maintainedClient) HasOutage() bool { return m.client.consumers.HasOutage() }

func (m maintainedClient) DescribeStreams(ctx context.Context, names ...string) ([]maintenance.Stream, error) {
	infos, err := m.client.store.Streams(ctx, names...)
	streams := make([]maintenance.Stream, len(infos))
	for i := range infos {
		info := &infos[i]
		streams[i] = maintenance.Stream{
			Name: info.Name, ID: info.ID, Limits: info.Config.retention(),
			First: info.First, Last: info.Last, Events: info.Events,
			Log: maintainedLog{m.client.Stream(info.Name), info},
		}
	}
	return streams, err
}

func (m maintainedClient) AppendDue(ctx context.Context, stream string, first, now time.Time) (int, bool, error) {
	due := dueEvents{stream: m.client.Stream(stream), now: now, first: first}
	more, err := due.appendPages(ctx)
	return due.removed, more, due.stream.wrapError("append the due events of", err)
}

func (m maintainedClient) SaveSamples(ctx context.Context, runs []*consumer.Run) (timeline.Set, error) {
	return m.client.saveSamples(ctx, runs, (*timeline.Timeline).IsDue)
}

// maintainedLog implements [maintenance.Log].
type maintainedLog struct {
	stream *Stream
	info   *StreamInfo
}

func (m maintainedLog) TrimOld(ctx context.Context, pace retention.Pace) (retention.Result, error) {
	return m.stream.trimOld(ctx, m.info, pace)
}

func (m maintainedLog) CountKept(ctx context.Context) (int64, error) {
	n, _, err := m.stream.countKept(ctx)
	return n, err
}

func (m maintainedLog) CheckSomeKept(ctx context.Context) error {
	return m.stream.checkSomeKept(ctx, m.info)
}

func (m maintainedLog) MarkAll(ctx context.Context) error { return m.stream.markAll(ctx, m.info) }
