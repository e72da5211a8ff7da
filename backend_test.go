package rheo

import (
	"context"
	"errors"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"os"
	"path/filepath"
	"reflect"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/rheo-go/rheo/observe"
	"github.com/rheo-go/rheo/store"
)

// readSources returns the files that match the patterns, without tests.
func readSources(t *testing.T, patterns ...string) map[string][]byte {
	t.Helper()
	sources := make(map[string][]byte)
	for _, pattern := range patterns {
		names, err := filepath.Glob(pattern)
		if err != nil || len(names) == 0 {
			t.Fatalf("no files for %s: %v", pattern, err)
		}
		for _, name := range names {
			code, err := os.ReadFile(name)
			if err != nil {
				t.Fatal(err)
			}
			if !strings.HasSuffix(name, "_test.go") {
				sources[name] = code
			}
		}
	}
	return sources
}

// listStoreMethods returns the methods that take a context, by their exported interface. It reads the source, so that
// it finds a new interface, too.
func listStoreMethods(t *testing.T) map[string][]string {
	t.Helper()
	methods := make(map[string][]string)
	withContext := regexp.MustCompile(`(?m)^\t(\w+)\(\s*(\w+ )?context\.Context`)
	for name, code := range readSources(t, "*.go", "store/*.go") {
		file, err := parser.ParseFile(token.NewFileSet(), name, code, parser.SkipObjectResolution)
		if err != nil {
			t.Fatal(err)
		}
		for node := range ast.Preorder(file) {
			spec, ok := node.(*ast.TypeSpec)
			if !ok || !spec.Name.IsExported() {
				continue
			}
			for _, match := range withContext.FindAllSubmatch(code[spec.Pos()-1:spec.End()-1], -1) {
				methods[spec.Name.Name] = append(methods[spec.Name.Name], string(match[1]))
			}
		}
	}
	if len(methods["Store"]) == 0 || len(methods["DueFinder"]) == 0 {
		t.Fatalf("found only %v", methods)
	}
	delete(methods, "ErasedReader") // only rheocopy calls it, without a client
	delete(methods, "Transactor")   // these two describe the user's SQL library, not a store
	delete(methods, "SQLExecutor")
	return methods
}

// callMethod passes a context and zero values, and returns the error.
func callMethod(t *testing.T, receiver reflect.Value, name string) error {
	t.Helper()
	method := receiver.MethodByName(name)
	if !method.IsValid() {
		t.Fatalf("%s lacks the method %s", receiver.Type(), name)
	}
	arguments := []reflect.Value{reflect.ValueOf(t.Context())}
	for i := 1; i < method.Type().NumIn(); i++ {
		arguments = append(arguments, reflect.Zero(method.Type().In(i)))
	}
	if method.Type().IsVariadic() {
		arguments = arguments[:len(arguments)-1]
	}
	results := method.Call(arguments)
	err, _ := results[len(results)-1].Interface().(error)
	return err
}

func isOfSearchLog(interfaceName string) bool {
	return interfaceName == "SearchLog" || interfaceName == "TimeMarks"
}

// failureRecorder notes the operations that have ended with errFailing.
type failureRecorder struct{ names []string }

func (*failureRecorder) Start(ctx context.Context, _ observe.Operation) context.Context { return ctx }
func (*failureRecorder) Notice(context.Context, observe.Notice)                         {}

func (r *failureRecorder) End(_ context.Context, operation observe.Operation, result observe.Result) {
	if errors.Is(result.Err, errFailing) && result.Reason != "" {
		r.names = append(r.names, operation.Name)
	}
}

// hidingStore hides the optional interfaces of a store, and unwrappingStore lets Rheo find them.
type (
	hidingStore     struct{ Store }
	unwrappingStore struct{ Store }
)

func (s unwrappingStore) Unwrap() Store { return s.Store }

type storeWithLog struct{ failingStore }

func (storeWithLog) OpenLog(context.Context, string) (SearchLog, error) { return failingLog{}, nil }

func TestObserverHearsOfEachFailedCall(t *testing.T) {
	t.Parallel()
	observer := &failureRecorder{}
	client := New(unwrappingStore{failingStore{}}, &Options{Observer: observer})
	log, err := newBackend(storeWithLog{}, observer).OpenLog(t.Context(), "orders")
	if err != nil {
		t.Fatal(err)
	}
	wordStart := regexp.MustCompile(`([a-z])([A-Z])`)
	for interfaceName, methods := range listStoreMethods(t) {
		receiver := reflect.ValueOf(client.store)
		if isOfSearchLog(interfaceName) {
			receiver = reflect.ValueOf(log)
		}
		for _, name := range methods {
			observer.names = nil
			err := callMethod(t, receiver, name)
			want := "store." + strings.ToLower(wordStart.ReplaceAllString(name, "${1}_$2"))
			if len(observer.names) != 1 || observer.names[0] != want {
				t.Errorf("%s.%s: the observer has heard of %q, want %s", interfaceName, name, observer.names, want)
			}
			if !errors.Is(err, errFailing) && name != "ReadMarks" { // a search does without marks
				t.Errorf("%s.%s returned %v", interfaceName, name, err)
			}
		}
	}
}

func TestEachOptionalMethodHasFallback(t *testing.T) {
	t.Parallel()
	receiver := reflect.ValueOf(newBackend(hidingStore{failingStore{}}, nil))
	for interfaceName, methods := range listStoreMethods(t) {
		if interfaceName == "Store" || isOfSearchLog(interfaceName) {
			continue
		}
		for _, name := range methods {
			err := callMethod(t, receiver, name)
			if ignoreUnsupported(err) != nil && name != "GroupsOf" { // its fallback calls Streams
				t.Errorf("%s.%s returned %v", interfaceName, name, err)
			}
		}
	}
}

// A call that goes around the backend would miss the observer, and the optional interfaces of a wrapped store.
func TestOnlyBackendReachesStore(t *testing.T) {
	t.Parallel()
	bypass := regexp.MustCompile(`\.direct\b|internal/wrapped|\.Bind\(|innermost\(\)\.`)
	for name, code := range readSources(t, "*.go") {
		found := bypass.Find(code)
		if found != nil && !strings.HasPrefix(name, "backend") {
			t.Errorf("%s has %s; add a method to the backend instead", name, found)
		}
	}
}

// This test is not parallel, because AllocsPerRun counts what the whole process allocates.
func TestNoObserverCostsNothing(t *testing.T) {
	ctx := t.Context()
	b := New(failingStore{}, nil).store
	allocations := testing.AllocsPerRun(100, func() {
		_, _, _ = b.Append(ctx, store.AppendRequest{}, nil)
		_, _, _ = b.Fetch(ctx, store.FetchRequest{})
		_, _ = b.Settle(ctx, store.SettleRequest{})
		_ = b.FinishTx(ctx, "orders", "mail", nil)
	})
	if allocations > 0 {
		t.Errorf("%v allocations without an observer", allocations)
	}
}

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
