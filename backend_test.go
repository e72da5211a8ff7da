package rheo

import (
	"context"
	"errors"
	"go/ast"
	"go/parser"
	"go/token"
	"os"
	"path/filepath"
	"reflect"
	"regexp"
	"strings"
	"testing"

	"github.com/rheo-go/rheo/internal/tests/tier"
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
	tier.SlowWithRace(t)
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
