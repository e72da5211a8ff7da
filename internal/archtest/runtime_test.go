package archtest

import (
	"path"
	"slices"
	"strings"
	"testing"
)

// runtimeImports says which other packages of the consumer's runtime each of them may import. All are below internal.
var runtimeImports = map[string][]string{
	"consumer":  {"breaker", "limiter", "places", "lease", "holds", "suspects", "ratestate", "rates", "timing"},
	"breaker":   {"lease", "holds", "timing"},
	"limiter":   {"lease", "ratestate", "places", "rates", "timing"},
	"lease":     {"timing"},
	"holds":     {"timing"},
	"suspects":  nil,
	"ratestate": {"places", "rates"},
	"places":    {"rates"},
	"rates":     nil,
	"timing":    nil,
}

// The runtime imports neither the root nor a store, and its packages import each other only as runtimeImports says.
func TestImportDirectionOfRuntime(t *testing.T) {
	t.Parallel()
	seen := make(map[string]bool)
	for _, source := range readSources(t, repositoryRoot(t)) {
		from, isInternal := strings.CutPrefix(path.Dir(source.Path), "internal/")
		allowed, isRuntime := runtimeImports[from]
		if source.Test || !isInternal || !isRuntime {
			continue
		}
		seen[from] = true
		for _, to := range source.imports(t) {
			dir, isOurs := repositoryDir(to)
			name := strings.TrimPrefix(dir, "internal/")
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
