package costtest

import (
	"context"
	"fmt"
	"log/slog"
	"maps"
	"runtime"
	"slices"
	"strings"
	"testing"

	"github.com/rheo-go/rheo"
)

// A service has a stream for each job. The test counts the live memory that Rheo's own code has allocated, because the buffers of
// connections and drivers come and go.
func TestDeletedStreamsLeaveNoMemory(t *testing.T) {
	const (
		jobs     = 20
		mostEach = 1000 // bytes; a cached stream with a group has several thousand
	)
	defer func(rate int) { runtime.MemProfileRate = rate }(runtime.MemProfileRate)
	for _, name := range slices.Sorted(maps.Keys(databases)) {
		t.Run(name, func(t *testing.T) {
			client := rheo.New(openDatabase(t, name, new(clock)).store, &rheo.Options{Logger: slog.New(slog.DiscardHandler)})
			for job := range 3 {
				runJob(t, client, fmt.Sprint("first-", job))
			}
			runtime.MemProfileRate = 1
			before := measureOwnMemory()
			for job := range jobs {
				runJob(t, client, fmt.Sprint("job-", job))
			}
			growth := measureOwnMemory()
			runtime.MemProfileRate = 0
			runtime.KeepAlive(client)
			var total int64
			for function := range growth {
				growth[function] -= before[function]
				total += max(growth[function], 0)
			}
			maps.DeleteFunc(growth, func(_ string, bytes int64) bool { return bytes < jobs*50 })
			t.Logf("%d bytes stay for each stream; the most are from %v", total/jobs, growth)
			if total > jobs*mostEach {
				t.Errorf("the limit is %d bytes", mostEach)
			}
		})
	}
}

func runJob(t *testing.T, client *rheo.Client, name string) {
	t.Helper()
	stream, err := client.EnsureStream(t.Context(), name, &rheo.StreamConfig{Partitions: 4})
	check(t, err)
	group, err := stream.EnsureGroup(t.Context(), "worker", nil)
	check(t, err)
	check(t, errorOf(stream.Append(t.Context(), rheo.Event{})))
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	check(t, rheo.NewConsumer(group, func(context.Context, *rheo.Delivery) error { stop(); return nil }, nil).Run(ctx))
	check(t, stream.Delete(t.Context()))
}

// measureOwnMemory returns the live bytes by the function of Rheo that has allocated them, itself or through the standard library.
func measureOwnMemory() map[string]int64 {
	for range 5 { // pools, cleanups and the profile each need a further cycle
		runtime.GC()
	}
	count, _ := runtime.MemProfile(nil, false)
	records := make([]runtime.MemProfileRecord, 2*count+1000)
	count, _ = runtime.MemProfile(records, false)
	bytes := make(map[string]int64)
	for i := range records[:count] {
		function := findAllocator(records[i].Stack())
		own, isOwn := strings.CutPrefix(function, "github.com/rheo-go/rheo")
		if isOwn && !strings.HasPrefix(own, "/internal/test") {
			bytes[own] += records[i].InUseBytes()
		}
	}
	return bytes
}

// findAllocator returns the innermost function that is outside the standard library, or belongs to one of its packages for connections.
func findAllocator(stack []uintptr) string {
	frames := runtime.CallersFrames(stack)
	for {
		frame, more := frames.Next()
		first, _, hasPath := strings.Cut(frame.Function, "/")
		isModule := hasPath && strings.Contains(first, ".")
		isRuntimeCache := frame.Function == "runtime.acquireSudog" // up to 14 KB for each core, from goroutines that have waited
		if isModule || isRuntimeCache || first == "database" || strings.HasPrefix(first, "net.") || !more {
			return frame.Function
		}
	}
}
