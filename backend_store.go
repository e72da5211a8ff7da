package rheo

import (
	"context"
	"time"

	"github.com/rheo-go/rheo/internal/errkind"
	"github.com/rheo-go/rheo/observe"
	"github.com/rheo-go/rheo/store"
)

// This file forwards the methods of Store and reports each call to the observer.
//
// Don't change the operation names. They are public, and rheootel and other packages match on them.

func (b *backend) Capabilities() store.Capabilities { return b.direct.store.Capabilities() }

func (b *backend) EnsureStream(ctx context.Context, name string, config StreamConfig) error {
	operation := observe.Operation{Name: "store.ensure_stream", Stream: name}
	return b.observe(ctx, operation, func(ctx context.Context) error {
		return b.direct.store.EnsureStream(ctx, name, config)
	})
}

func (b *backend) DeleteStream(ctx context.Context, name string) error {
	operation := observe.Operation{Name: "store.delete_stream", Stream: name}
	return b.observe(ctx, operation, func(ctx context.Context) error { return b.direct.store.DeleteStream(ctx, name) })
}

func (b *backend) Streams(ctx context.Context, names ...string) ([]StreamInfo, error) {
	operation := observe.Operation{Name: "store.streams"}
	if len(names) == 1 {
		operation.Stream = names[0]
	}
	return observeCall(ctx, b, operation, func(ctx context.Context) ([]StreamInfo, error) {
		return b.direct.store.Streams(ctx, names...)
	}, describeCount)
}

func (b *backend) Append(ctx context.Context, r store.AppendRequest, events []Event) (stored []Event, duplicates int, err error) {
	operation := observe.Operation{Name: "store.append", Stream: r.Stream, Count: len(events)}
	stored, err = observeCall(ctx, b, operation, func(ctx context.Context) ([]Event, error) {
		stored, duplicates, err = b.direct.store.Append(ctx, r, events)
		return stored, err
	}, func(stored []Event, result *observe.Result) {
		result.Count = countAppended(stored, duplicates, result.Err)
		result.Duplicates = duplicates
	})
	return stored, duplicates, err
}

func (b *backend) Read(ctx context.Context, r store.ReadRequest) ([]Event, error) {
	operation := observe.Operation{Name: "store.read", Stream: r.Stream, Count: r.Limit}
	return observeCall(ctx, b, operation, func(ctx context.Context) ([]Event, error) {
		return b.direct.store.Read(ctx, r)
	}, describeCount)
}

func (b *backend) Query(ctx context.Context, r store.QueryRequest) (events []Event, more bool, err error) {
	operation := observe.Operation{Name: "store.query", Stream: r.Stream, Count: r.Limit}
	events, err = observeCall(ctx, b, operation, func(ctx context.Context) ([]Event, error) {
		events, more, err = b.direct.store.Query(ctx, r)
		return events, err
	}, describeCount)
	return events, more, err
}

func (b *backend) Trim(ctx context.Context, r store.TrimRequest) (int64, error) {
	operation := observe.Operation{Name: "store.trim", Stream: r.Stream, Count: int(r.Limit)}
	return observeCall(ctx, b, operation, func(ctx context.Context) (int64, error) { return b.direct.store.Trim(ctx, r) }, describeNumber)
}

func (b *backend) Erase(ctx context.Context, r store.EraseRequest) (int64, error) {
	operation := observe.Operation{Name: "store.erase", Stream: r.Stream}
	return observeCall(ctx, b, operation, func(ctx context.Context) (int64, error) { return b.direct.store.Erase(ctx, r) }, describeNumber)
}

func (b *backend) EnsureGroup(ctx context.Context, stream, name string, config GroupConfig, after []int64) error {
	operation := observe.Operation{Name: "store.ensure_group", Stream: stream, Group: name}
	return b.observe(ctx, operation, func(ctx context.Context) error {
		return b.direct.store.EnsureGroup(ctx, stream, name, config, after)
	})
}

func (b *backend) DeleteGroup(ctx context.Context, stream, name string) error {
	operation := observe.Operation{Name: "store.delete_group", Stream: stream, Group: name}
	return b.observe(ctx, operation, func(ctx context.Context) error { return b.direct.store.DeleteGroup(ctx, stream, name) })
}

func (b *backend) PauseGroup(ctx context.Context, stream, name, reason string, until time.Time) error {
	operation := observe.Operation{Name: "store.pause_group", Stream: stream, Group: name}
	return b.observe(ctx, operation, func(ctx context.Context) error {
		return b.direct.store.PauseGroup(ctx, stream, name, reason, until)
	})
}

func (b *backend) KeepAlive(ctx context.Context, groups []store.GroupName) error {
	operation := observe.Operation{Name: "store.keep_alive", Count: len(groups)}
	return b.observe(ctx, operation, func(ctx context.Context) error { return b.direct.store.KeepAlive(ctx, groups) })
}

func (b *backend) Groups(ctx context.Context, stream string, names ...string) ([]GroupInfo, error) {
	operation := observe.Operation{Name: "store.groups", Stream: stream}
	if len(names) == 1 {
		operation.Group = names[0]
	}
	return observeCall(ctx, b, operation, func(ctx context.Context) ([]GroupInfo, error) {
		return b.direct.store.Groups(ctx, stream, names...)
	}, describeCount)
}

func (b *backend) Fetch(ctx context.Context, r store.FetchRequest) (all []*Delivery, report store.FetchReport, err error) {
	operation := observe.Operation{Name: "store.fetch", Stream: r.Stream, Group: r.Group, Consumer: r.Consumer, Count: r.Max}
	all, err = observeCall(ctx, b, operation, func(ctx context.Context) ([]*Delivery, error) {
		all, report, err = b.direct.store.Fetch(ctx, r)
		return all, err
	}, func(all []*Delivery, result *observe.Result) {
		describeCount(all, result)
		if result.Err == nil {
			result.Err = report.Err
			result.Reason = errkind.Reason(report.Err)
		}
	})
	return all, report, err
}

func (b *backend) Renew(ctx context.Context, r store.RenewRequest) ([]error, error) {
	operation := observe.Operation{Name: "store.renew", Stream: r.Stream, Group: r.Group, Count: len(r.Leases)}
	return observeCall(ctx, b, operation, func(ctx context.Context) ([]error, error) {
		return b.direct.store.Renew(ctx, r)
	}, describeErrors)
}

func (b *backend) Settle(ctx context.Context, r store.SettleRequest) ([]error, error) {
	operation := observe.Operation{Name: "store.settle", Stream: r.Stream, Group: r.Group, Count: len(r.Settlements)}
	return observeCall(ctx, b, operation, func(ctx context.Context) ([]error, error) {
		return b.direct.store.Settle(ctx, r)
	}, func(errs []error, result *observe.Result) {
		describeErrors(errs, result)
		result.Outcomes = make([]string, len(errs))
		for i, err := range errs {
			if err == nil {
				result.Outcomes[i] = string(r.Settlements[i].Outcome)
			}
		}
	})
}

func (b *backend) Pending(ctx context.Context, r store.PendingRequest) ([]store.PendingEvent, error) {
	operation := observe.Operation{Name: "store.pending", Stream: r.Stream, Group: r.Group, Count: r.Limit}
	return observeCall(ctx, b, operation, func(ctx context.Context) ([]store.PendingEvent, error) {
		return b.direct.store.Pending(ctx, r)
	}, describeCount)
}

func (b *backend) Repair(ctx context.Context, r store.RepairRequest) (int64, error) {
	operation := observe.Operation{Name: "store.repair", Stream: r.Stream, Group: r.Group}
	return observeCall(ctx, b, operation, func(ctx context.Context) (int64, error) {
		return b.direct.store.Repair(ctx, r)
	}, describeNumber)
}

func (b *backend) Seek(ctx context.Context, stream, group string, after []int64) error {
	operation := observe.Operation{Name: "store.seek", Stream: stream, Group: group}
	return b.observe(ctx, operation, func(ctx context.Context) error {
		return b.direct.store.Seek(ctx, stream, group, after)
	})
}

func (b *backend) DeadLetters(ctx context.Context, stream, group string, after *DeadLetter, limit int) ([]DeadLetter, error) {
	operation := observe.Operation{Name: "store.dead_letters", Stream: stream, Group: group, Count: limit}
	return observeCall(ctx, b, operation, func(ctx context.Context) ([]DeadLetter, error) {
		return b.direct.store.DeadLetters(ctx, stream, group, after, limit)
	}, describeCount)
}
