package archtest

import (
	"path"
	"slices"
	"strings"
	"testing"
)

// runtimeImports says which other packages of the consumer's runtime each of them may import. All are below internal.
var runtimeImports = map[string][]string{
	"consumer":  {"selective", "breaker", "limiter", "semaphore", "lease", "circuits", "suspects", "ratestate", "rates", "reasons", "timing"},
	"breaker":   {"lease", "circuits", "timing"},
	"limiter":   {"lease", "ratestate", "semaphore", "rates", "reasons", "timing"},
	"lease":     {"timing"},
	"circuits":  {"timing"},
	"selective": {"timing"},
	"suspects":  nil,
	"reasons":   nil,
	"ratestate": {"semaphore", "rates"},
	"semaphore": {"rates"},
	"rates":     nil,
	"timing":    nil,
}

// The runtime imports neither the root nor a store, and its packages import each other only as runtimeImports says.
func TestImportDirectionOfRuntime(t *testing.T) {
	t.Parallel()
	seen := make(map[string]bool)
	for _, source := range readSources(t, repositoryRoot(t)) {
		from := path.Base(path.Dir(source.Path))
		isInternal := strings.HasPrefix(source.Path, "internal/") && !strings.HasPrefix(source.Path, "internal/reasons/") // not consumer/reasons
		allowed, isRuntime := runtimeImports[from]
		if source.Test || !isInternal || !isRuntime {
			continue
		}
		seen[from] = true
		for _, to := range source.imports(t) {
			dir, isOurs := repositoryDir(to)
			name := path.Base(dir)
			_, isPart := runtimeImports[name]
			if isOurs && (dir == "." || strings.HasPrefix(dir, "store/") || isPart && !slices.Contains(allowed, name)) {
				t.Errorf("%s imports %s; pass what it needs as an argument or a small interface", source.Path, to)
			}
		}
	}
	if len(seen) != len(runtimeImports) {
		t.Errorf("only these packages of the runtime have source files: %v", seen)
	}
}
