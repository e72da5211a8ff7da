package filestore

import (
	"context"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/storeparts"
	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/settings"
)

// Each store method appears twice in this file: the tool turns the call into a request, and the directory's owner turns
// the request back into a call. A new method needs both halves, plus fields for its arguments and results in
// socket_protocol.go.

func (f *fileStore) callMethod(ctx context.Context, r *request) (out reply, err error) {
	switch r.Method {
	case "EnsureStream":
		ctx = storeparts.WithRole(ctx, r.Role)
		err = f.EnsureStream(settings.WithAuthor(ctx, r.Author), r.Stream, r.StreamConfig)
	case "DeleteStream":
		err = f.DeleteStream(ctx, r.Stream)
	case "Streams":
		out.Streams, err = f.Streams(ctx, r.Names...)
	case "Append":
		out.Events, out.Duplicates, err = f.Append(ctx, r.Append, r.Events)
	case "Read":
		out.Events, err = f.Read(ctx, r.Read)
	case "ReadErased":
		out.Events, err = f.ReadErased(ctx, r.Read)
	case "Query":
		out.Events, out.More, err = f.Query(ctx, r.Query)
	case "Trim":
		out.Count, err = f.Trim(ctx, r.Trim)
	case "CountKept":
		out.Count, err = f.CountKept(ctx, r.Stream)
	case "Erase":
		out.Count, err = f.Erase(ctx, r.Erase)
	case "EnsureGroup":
		// A request with an author comes from a rheo.Client, which passes the group's starting position in the context.
		// Restore that value, because contexts don't cross the socket.
		if r.Author.Process != "" {
			ctx = settings.WithStart(ctx, r.After)
		}
		ctx = storeparts.WithRole(ctx, r.Role)
		ctx = storeparts.WithProgress(ctx, r.Progress)
		err = f.EnsureGroup(settings.WithAuthor(ctx, r.Author), r.Stream, r.Group, r.GroupConfig, r.After)
	case "DeleteGroup":
		err = f.DeleteGroup(ctx, r.Stream, r.Group)
	case "PauseGroup":
		err = f.PauseGroup(ctx, r.Stream, r.Group, r.Reason, r.Until)
	case "SetOrdering":
		err = f.SetOrdering(settings.WithAuthor(ctx, r.Author), r.Stream, r.Group, r.GroupConfig.Ordering)
	case "SaveHolds":
		err = f.SaveHolds(ctx, r.Stream, r.Group, r.Consumer, r.Holds, r.KeepFor)
	case "ChangeHistory":
		err = f.ChangeHistory(ctx, r.Stream, r.Group, r.History)
	case "LockPartition":
		out.Lock, err = f.LockPartition(ctx, r.Lock)
	case "KeepAlive":
		err = f.KeepAlive(ctx, r.Groups)
	case "SaveHeartbeat":
		err = f.SaveHeartbeat(ctx, r.HeartbeatID, r.Heartbeat)
	case "Heartbeats":
		out.Heartbeats, out.Now, err = f.Heartbeats(ctx)
	case "Groups":
		out.Groups, err = f.Groups(ctx, r.Stream, r.Names...)
	case "Fetch":
		out.Deliveries, out.Report, err = f.Fetch(ctx, r.Fetch)
	case "Renew":
		out.LeaseErrors, err = f.Renew(ctx, r.Renew)
	case "Settle":
		out.LeaseErrors, err = f.Settle(ctx, r.Settle)
	case "Pending":
		out.Pending, err = f.Pending(ctx, r.Pending)
	case "Repair":
		out.Count, err = f.Repair(ctx, r.Repair)
	case "Seek":
		err = f.Seek(ctx, r.Stream, r.Group, r.After)
	case "DeadLetters":
		out.DeadLetters, err = f.DeadLetters(ctx, r.Stream, r.Group, r.AfterLetter, r.Limit)
	case "LastDeadLetters":
		out.DeadLetters, err = f.LastDeadLetters(ctx, r.Stream, r.Group, r.Limit)
	default:
		return f.callScheduler(ctx, r)
	}
	return out, err
}

// callScheduler dispatches the requests for [rheo.Scheduler], and passes on those for limits and searches.
func (f *fileStore) callScheduler(ctx context.Context, r *request) (out reply, err error) {
	switch r.Method {
	case "Schedule":
		err = f.Schedule(ctx, r.Schedule, r.Scheduled)
	case "Unschedule":
		out.IDs, err = f.Unschedule(ctx, r.Schedule, r.Scheduled)
	case "AppendScheduled":
		var n int
		n, err = f.AppendScheduled(ctx, r.Stream, r.Scheduled)
		out.Count = int64(n)
	case "Scheduled":
		out.Scheduled, err = f.Scheduled(ctx, r.ScheduledPage)
	case "NextScheduled":
		out.Next, out.Now, err = f.NextScheduled(ctx, r.Names)
	case "CountScheduled":
		out.Count, err = f.CountScheduled(ctx, r.Stream)
	case "FindIDs":
		out.Events, err = f.FindIDs(ctx, r.Stream, r.IDs)
	case "ReadLimits", "SwapLimits", "RemoveLimits", "AnnounceLimits":
		return f.callLimitKeeper(ctx, r)
	default:
		return f.callSearchLog(ctx, r)
	}
	return out, err
}

func (j *joinedStore) EnsureStream(ctx context.Context, name string, config rheo.StreamConfig) error {
	return j.sendChange(ctx, &request{Method: "EnsureStream", Stream: name, StreamConfig: config})
}

func (j *joinedStore) DeleteStream(ctx context.Context, name string) error {
	_, err := j.callOwner(ctx, &request{Method: "DeleteStream", Stream: name})
	return err
}

func (j *joinedStore) Streams(ctx context.Context, names ...string) ([]rheo.StreamInfo, error) {
	out, err := j.callOwner(ctx, &request{Method: "Streams", Names: names})
	return out.Streams, err
}

func (j *joinedStore) Append(ctx context.Context, r store.AppendRequest, events []rheo.Event) ([]rheo.Event, int, error) {
	out, err := j.callOwner(ctx, &request{Method: "Append", Append: r, Events: events})
	return out.Events, out.Duplicates, err
}

func (j *joinedStore) Read(ctx context.Context, r store.ReadRequest) ([]rheo.Event, error) {
	out, err := j.callOwner(ctx, &request{Method: "Read", Read: r})
	return out.Events, err
}

func (j *joinedStore) Query(ctx context.Context, r store.QueryRequest) ([]rheo.Event, bool, error) {
	out, err := j.callOwner(ctx, &request{Method: "Query", Query: r})
	return out.Events, out.More, err
}

func (j *joinedStore) Trim(ctx context.Context, r store.TrimRequest) (int64, error) {
	out, err := j.callOwner(ctx, &request{Method: "Trim", Trim: r})
	return out.Count, err
}

func (j *joinedStore) CountKept(ctx context.Context, stream string) (int64, error) {
	out, err := j.callOwner(ctx, &request{Method: "CountKept", Stream: stream})
	return out.Count, err
}

func (j *joinedStore) Erase(ctx context.Context, r store.EraseRequest) (int64, error) {
	out, err := j.callOwner(ctx, &request{Method: "Erase", Erase: r})
	return out.Count, err
}

func (j *joinedStore) EnsureGroup(ctx context.Context, stream, name string, config rheo.GroupConfig, after []int64) error {
	return j.sendChange(ctx, &request{Method: "EnsureGroup", Stream: stream, Group: name, GroupConfig: config, After: after})
}

func (j *joinedStore) DeleteGroup(ctx context.Context, stream, name string) error {
	_, err := j.callOwner(ctx, &request{Method: "DeleteGroup", Stream: stream, Group: name})
	return err
}

func (j *joinedStore) PauseGroup(ctx context.Context, stream, name, reason string, until time.Time) error {
	_, err := j.callOwner(ctx, &request{Method: "PauseGroup", Stream: stream, Group: name, Reason: reason, Until: until})
	return err
}

func (j *joinedStore) SetOrdering(ctx context.Context, stream, name string, ordering rheo.Ordering) error {
	return j.sendChange(ctx, &request{Method: "SetOrdering", Stream: stream, Group: name, GroupConfig: rheo.GroupConfig{Ordering: ordering}})
}

func (j *joinedStore) SaveHolds(ctx context.Context, stream, name, consumer string, holds []rheo.Hold, keepFor time.Duration) error {
	_, err := j.callOwner(ctx, &request{Method: "SaveHolds", Stream: stream, Group: name, Consumer: consumer, Holds: holds, KeepFor: keepFor})
	return err
}

func (j *joinedStore) KeepAlive(ctx context.Context, groups []store.GroupName) error {
	_, err := j.callOwner(ctx, &request{Method: "KeepAlive", Groups: groups})
	return err
}

func (j *joinedStore) Groups(ctx context.Context, stream string, names ...string) ([]rheo.GroupInfo, error) {
	out, err := j.callOwner(ctx, &request{Method: "Groups", Stream: stream, Names: names})
	return out.Groups, err
}

func (j *joinedStore) Fetch(ctx context.Context, r store.FetchRequest) ([]*rheo.Delivery, store.FetchReport, error) {
	out, err := j.callOwner(ctx, &request{Method: "Fetch", Fetch: r})
	return out.Deliveries, out.Report, err
}

func (j *joinedStore) Renew(ctx context.Context, r store.RenewRequest) ([]error, error) {
	out, err := j.callOwner(ctx, &request{Method: "Renew", Renew: r})
	return out.LeaseErrors, err
}

func (j *joinedStore) Settle(ctx context.Context, r store.SettleRequest) ([]error, error) {
	out, err := j.callOwner(ctx, &request{Method: "Settle", Settle: r})
	return out.LeaseErrors, err
}

func (j *joinedStore) Pending(ctx context.Context, r store.PendingRequest) ([]store.PendingEvent, error) {
	out, err := j.callOwner(ctx, &request{Method: "Pending", Pending: r})
	return out.Pending, err
}

func (j *joinedStore) Repair(ctx context.Context, r store.RepairRequest) (int64, error) {
	out, err := j.callOwner(ctx, &request{Method: "Repair", Repair: r})
	return out.Count, err
}

func (j *joinedStore) Seek(ctx context.Context, stream, group string, after []int64) error {
	_, err := j.callOwner(ctx, &request{Method: "Seek", Stream: stream, Group: group, After: after})
	return err
}

func (j *joinedStore) DeadLetters(ctx context.Context, stream, group string, after *rheo.DeadLetter, limit int) ([]rheo.DeadLetter, error) {
	out, err := j.callOwner(ctx, &request{Method: "DeadLetters", Stream: stream, Group: group, AfterLetter: after, Limit: limit})
	return out.DeadLetters, err
}

func (j *joinedStore) LastDeadLetters(ctx context.Context, stream, group string, limit int) ([]rheo.DeadLetter, error) {
	out, err := j.callOwner(ctx, &request{Method: "LastDeadLetters", Stream: stream, Group: group, Limit: limit})
	return out.DeadLetters, err
}

func (j *joinedStore) Schedule(ctx context.Context, r store.ScheduleRequest, events []rheo.ScheduledEvent) error {
	_, err := j.callOwner(ctx, &request{Method: "Schedule", Schedule: r, Scheduled: events})
	return err
}

func (j *joinedStore) Unschedule(ctx context.Context, r store.ScheduleRequest, events []rheo.ScheduledEvent) ([]string, error) {
	out, err := j.callOwner(ctx, &request{Method: "Unschedule", Schedule: r, Scheduled: events})
	return out.IDs, err
}

func (j *joinedStore) AppendScheduled(ctx context.Context, stream string, events []rheo.ScheduledEvent) (int, error) {
	out, err := j.callOwner(ctx, &request{Method: "AppendScheduled", Stream: stream, Scheduled: events})
	return int(out.Count), err
}

func (j *joinedStore) Scheduled(ctx context.Context, r store.ScheduledRequest) ([]rheo.ScheduledEvent, error) {
	out, err := j.callOwner(ctx, &request{Method: "Scheduled", ScheduledPage: r})
	return out.Scheduled, err
}

func (j *joinedStore) NextScheduled(ctx context.Context, streams []string) (map[string]time.Time, time.Time, error) {
	out, err := j.callOwner(ctx, &request{Method: "NextScheduled", Names: streams})
	return out.Next, out.Now, err
}

func (j *joinedStore) CountScheduled(ctx context.Context, stream string) (int64, error) {
	out, err := j.callOwner(ctx, &request{Method: "CountScheduled", Stream: stream})
	return out.Count, err
}

func (j *joinedStore) FindIDs(ctx context.Context, stream string, ids map[int][]string) ([]rheo.Event, error) {
	out, err := j.callOwner(ctx, &request{Method: "FindIDs", Stream: stream, IDs: ids})
	return out.Events, err
}

func (j *joinedStore) SaveHeartbeat(ctx context.Context, id int64, value string) error {
	_, err := j.callOwner(ctx, &request{Method: "SaveHeartbeat", HeartbeatID: id, Heartbeat: value})
	return err
}

func (j *joinedStore) Heartbeats(ctx context.Context) ([]store.Heartbeat, time.Time, error) {
	out, err := j.callOwner(ctx, &request{Method: "Heartbeats"})
	return out.Heartbeats, out.Now, err
}

func (j *joinedStore) ChangeHistory(ctx context.Context, stream, name string, change store.HistoryChange) error {
	_, err := j.callOwner(ctx, &request{Method: "ChangeHistory", Stream: stream, Group: name, History: change})
	return err
}

func (j *joinedStore) LockPartition(ctx context.Context, r store.LockRequest) (store.LockResult, error) {
	out, err := j.callOwner(ctx, &request{Method: "LockPartition", Lock: r})
	return out.Lock, err
}
