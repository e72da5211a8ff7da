package rheo

import (
	"context"
	"fmt"
	"time"

	"github.com/rheo-go/rheo/store"
)

var errFailing = fmt.Errorf("%w: the store of the test always fails", ErrRefused)

// failingStore has each method that a store can have, and that can fail.
type failingStore struct{}

func (failingStore) Capabilities() store.Capabilities { return store.Capabilities{} }

func (failingStore) FindDue(context.Context, []store.GroupName) ([]store.GroupName, error) {
	return nil, errFailing
}

func (failingStore) FindQuiet(context.Context, []store.GroupName) ([]store.GroupName, bool, error) {
	return nil, false, errFailing
}

func (failingStore) FinishTx(context.Context, string, string, []store.Lease) error {
	return errFailing
}

func (failingStore) Confirm(context.Context, string) error {
	return errFailing
}

func (failingStore) SaveHolds(context.Context, string, string, string, []Hold, time.Duration) error {
	return errFailing
}

func (failingStore) ChangeHistory(context.Context, string, string, store.HistoryChange) error {
	return errFailing
}

func (failingStore) SetOrdering(context.Context, string, string, Ordering) error {
	return errFailing
}

func (failingStore) SaveHeartbeat(context.Context, int64, string) error {
	return errFailing
}

func (failingStore) Heartbeats(context.Context) ([]store.Heartbeat, time.Time, error) {
	return nil, time.Time{}, errFailing
}

func (failingStore) CountKept(context.Context, string) (int64, error) {
	return 0, errFailing
}

func (failingStore) FindKept(context.Context, store.KeptRequest) ([]store.Place, error) {
	return nil, errFailing
}

func (failingStore) LastDeadLetters(context.Context, string, string, int) ([]DeadLetter, error) {
	return nil, errFailing
}

func (failingStore) GroupsOf(context.Context, ...string) ([]GroupInfo, error) {
	return nil, errFailing
}

func (failingStore) ReadLimits(context.Context, store.ReadLimitsRequest) ([]store.LimitRecord, time.Time, error) {
	return nil, time.Time{}, errFailing
}

func (failingStore) SwapLimits(context.Context, store.LimitGroup, []store.LimitSwap) ([]bool, error) {
	return nil, errFailing
}

func (failingStore) RemoveLimits(context.Context, store.LimitGroup, int) (int, error) {
	return 0, errFailing
}

func (failingStore) AnnounceLimits(context.Context, store.LimitGroup, store.Announcement) error {
	return errFailing
}

func (failingStore) Schedule(context.Context, store.ScheduleRequest, []ScheduledEvent) error {
	return errFailing
}

func (failingStore) Unschedule(context.Context, store.ScheduleRequest, []ScheduledEvent) ([]string, error) {
	return nil, errFailing
}

func (failingStore) AppendScheduled(context.Context, string, []ScheduledEvent) (int, error) {
	return 0, errFailing
}

func (failingStore) Scheduled(context.Context, store.ScheduledRequest) ([]ScheduledEvent, error) {
	return nil, errFailing
}

func (failingStore) NextScheduled(context.Context, []string) (map[string]time.Time, time.Time, error) {
	return nil, time.Time{}, errFailing
}

func (failingStore) FindIDs(context.Context, string, map[int][]string) ([]Event, error) {
	return nil, errFailing
}

func (failingStore) CountScheduled(context.Context, string) (int64, error) {
	return 0, errFailing
}

func (failingStore) CountScheduledOf(context.Context, ...string) (map[string]int64, error) {
	return nil, errFailing
}

func (failingStore) OpenLog(context.Context, string) (SearchLog, error) {
	return nil, errFailing
}

func (failingStore) EnsureStream(context.Context, string, StreamConfig) error {
	return errFailing
}

func (failingStore) DeleteStream(context.Context, string) error {
	return errFailing
}

func (failingStore) Streams(context.Context, ...string) ([]StreamInfo, error) {
	return nil, errFailing
}

func (failingStore) Append(context.Context, store.AppendRequest, []Event) ([]Event, int, error) {
	return nil, 0, errFailing
}

func (failingStore) Read(context.Context, store.ReadRequest) ([]Event, error) {
	return nil, errFailing
}

func (failingStore) Query(context.Context, store.QueryRequest) ([]Event, bool, error) {
	return nil, false, errFailing
}

func (failingStore) Trim(context.Context, store.TrimRequest) (int64, error) {
	return 0, errFailing
}

func (failingStore) Erase(context.Context, store.EraseRequest) (int64, error) {
	return 0, errFailing
}

func (failingStore) EnsureGroup(context.Context, string, string, GroupConfig, []int64) error {
	return errFailing
}

func (failingStore) DeleteGroup(context.Context, string, string) error {
	return errFailing
}

func (failingStore) PauseGroup(context.Context, string, string, string, time.Time) error {
	return errFailing
}

func (failingStore) KeepAlive(context.Context, []store.GroupName) error {
	return errFailing
}

func (failingStore) Groups(context.Context, string, ...string) ([]GroupInfo, error) {
	return nil, errFailing
}

func (failingStore) Fetch(context.Context, store.FetchRequest) ([]*Delivery, store.FetchReport, error) {
	return nil, store.FetchReport{}, errFailing
}

func (failingStore) Renew(context.Context, store.RenewRequest) ([]error, error) {
	return nil, errFailing
}

func (failingStore) Settle(context.Context, store.SettleRequest) ([]error, error) {
	return nil, errFailing
}

func (failingStore) Pending(context.Context, store.PendingRequest) ([]store.PendingEvent, error) {
	return nil, errFailing
}

func (failingStore) Repair(context.Context, store.RepairRequest) (int64, error) {
	return 0, errFailing
}

func (failingStore) Seek(context.Context, string, string, []int64) error {
	return errFailing
}

func (failingStore) DeadLetters(context.Context, string, string, *DeadLetter, int) ([]DeadLetter, error) {
	return nil, errFailing
}

type failingLog struct{ SearchLog }

func (failingLog) ReadMarks(context.Context, []store.Block) ([]store.TimeMark, error) {
	return nil, errFailing
}

func (failingLog) MeasureMarks(context.Context, []store.Block) ([]store.TimeMark, error) {
	return nil, errFailing
}

func (failingLog) SaveMarks(context.Context, []store.TimeMark) error {
	return errFailing
}

func (failingLog) HasIndexFor(context.Context, store.QueryRequest) (bool, error) {
	return false, errFailing
}

func (failingLog) Query(context.Context, store.QueryRequest, map[int]store.Range) ([]Event, bool, error) {
	return nil, false, errFailing
}

func (failingStore) LockPartition(context.Context, store.LockRequest) (store.LockResult, error) {
	return store.LockResult{}, errFailing
}

func (failingStore) ReadErased(context.Context, store.ReadRequest) ([]Event, error) {
	return nil, errFailing
}
