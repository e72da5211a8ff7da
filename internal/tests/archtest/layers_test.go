package archtest

import (
	"fmt"
	"path"
	"slices"
	"strings"
	"testing"
)

// layer is a kind of package. The directory says which: see layerOf.
type layer string

const (
	core        layer = "core"        // package rheo
	contract    layer = "contract"    // types that package rheo shares with stores and observers
	ledger      layer = "ledger"      // the delivery state machine
	kit         layer = "kit"         // what several stores share
	suite       layer = "suite"       // the conformance suite
	store       layer = "store"       // one kind of store
	internal    layer = "internal"    // internal packages of the root module
	analysis    layer = "analysis"    // what all tools conclude from the state of a group
	integration layer = "integration" // one other library, or the dashboard
	testkit     layer = "testkit"     // for the tests of users
	harness     layer = "harness"     // for the tests of stores; no code imports it
	marks       layer = "marks"       // what any test may need: its tier, and a way to wait
	hooks       layer = "hooks"       // lets tests reach into package rheo
	command     layer = "command"     // the CLI
	example     layer = "example"
	bench       layer = "bench"
)

// layers gives each directory its layer. Directories below it belong to it, too.
var layers = map[string]layer{
	"store/ledger":      ledger,
	"store/storekit":    kit,
	"store/delivery":    kit,
	"store/waiting":     kit,
	"store/settings":    kit,
	"store/storetest":   suite,
	"store/memstore":    store,
	"store/kvstore":     store,
	"store/filestore":   store,
	"store/sqlitestore": store,
	"store/mysqlstore":  store,
	"store/pgstore":     store,
	"store/mongostore":  store,
	"store/redisstore":  store,

	"internal":                   internal,
	"internal/tests/crashload":   harness,
	"internal/tests/actioncases": harness,
	"internal/tests/cutoff":      harness,
	"internal/storeparts":        kit, // the stores' modules import it
	"internal/storequery":        kit,
	"internal/storeconfig":       kit,
	"internal/sqlschema":         kit, // likewise

	"internal/tests/simulation": harness,
	"internal/tests/casesample": harness,
	"internal/tests/tier":       marks,
	"internal/tests/await":      marks,
	"internal/testhook":         hooks,

	"diagnosis":            analysis,
	"internal/reasons":     analysis,
	"internal/queuehealth": analysis,

	"rheosuture":    integration,
	"rheowatermill": integration,
	"rheootel":      integration,
	"rheohttp":      integration,
	"rheocopy":      integration,
	"inbox":         integration,
	"jobs":          integration,
	"dashboard":     integration,

	"rheotest":                          testkit,
	"store/pgstore/pgstoretest":         testkit,
	"store/mysqlstore/mysqlstoretest":   testkit,
	"store/sqlitestore/sqlitestoretest": testkit,

	"cmd":      command,
	"examples": example,
	"bench":    bench,
}

// singlePackages gives single packages their layer. Directories below them do not belong to it: a new package below store
// needs a line of its own in layers.
var singlePackages = map[string]layer{
	".":       core,
	"store":   contract,
	"observe": contract,
}

// mayImport says what the code of a layer, tests apart, may import of this repository beyond its own directory.
var mayImport = map[layer][]layer{
	core:        {contract, internal},
	contract:    {},
	ledger:      {},
	kit:         {core, contract, ledger, kit, internal},
	suite:       {core, contract, ledger, kit, internal},
	store:       {core, contract, ledger, kit, internal},
	internal:    {core, contract, ledger, kit, internal, marks},
	analysis:    {core, contract, internal, analysis},
	integration: {core, contract, kit, internal, analysis},
	command:     {core, contract, suite, store, integration, analysis}, // rheo prove runs the suite
	testkit:     {core, contract, store, testkit},
	harness:     {core, contract, store, integration, marks, hooks},
	hooks:       {core, internal},
	example:     {core, contract, store, integration},
	bench:       {core, contract, ledger, kit, internal, suite, store, integration},
}

// layerOf returns the layer of a directory, and the directory that gives it: its own or a parent's.
func layerOf(dir string) (room string, l layer) {
	if l, ok := singlePackages[dir]; ok {
		return dir, l
	}
	for room = dir; room != "."; room = path.Dir(room) {
		if l, ok := layers[room]; ok {
			return room, l
		}
	}
	return "", ""
}

// testLibraries are what the root module's tests may import from elsewhere. Its code imports nothing from elsewhere.
var testLibraries = []string{
	"go.uber.org/goleak",
	"pgregory.net/rapid",
	"github.com/anishathalye/porcupine",
	"github.com/google/go-cmp",
}

// importEdge is one import: of To, by a file in the directory Dir.
type importEdge struct {
	Dir  string // from the root; "." is package rheo
	Test bool   // by a _test.go file
	To   string
}

// importFault says what is wrong with an import, or nothing. modules lists the directories that hold a go.mod.
func importFault(e importEdge, modules []string) string {
	fromRoom, from := layerOf(e.Dir)
	if from == "" {
		return fmt.Sprintf("%s has no layer: give it one in layers", e.Dir)
	}
	inRoot := moduleOf(e.Dir, modules) == "."
	to, ours := repositoryDir(e.To)
	switch {
	case !ours && strings.Contains(firstElement(e.To), "."):
		if inRoot && !(e.Test && inOne(e.To, testLibraries)) {
			return "the root module stands on the standard library alone"
		}
		return ""
	case !ours:
		return ""
	}
	toRoom, target := layerOf(to)
	same := fromRoom == toRoom
	switch {
	case target == "":
		return fmt.Sprintf("%s has no layer: give it one in layers", to)
	case inRoot && moduleOf(to, modules) != ".":
		return "the root module imports none of the others"
	case from == store && target == store && !same:
		return "no store imports another"
	case e.Test:
		return ""
	case from == command && slices.Contains([]string{"internal/wording", "internal/redriveplan", "internal/backlog", "internal/times", "internal/respell"}, to):
		return "" // its go.mod fixes the root's version
	case from == command && to == "internal/jsonscan": // it checks a flag's JSON by the same rules as a payload
		return ""
	case from == store && (to == "internal/timing" || to == "internal/dberr"): // helpers that each store would otherwise copy
		return ""
	case (e.Dir == "dashboard" || e.Dir == "internal/queuehealth") && to == "jobs": // they show the jobs, and are in the root module too
		return ""
	case e.Dir == "rheotest" && (to == "jobs" || target == internal): // it reads a queue's jobs through a hook
		return ""
	case target == internal && !inRoot && moduleOf(to, modules) == "." && !servesProject(e.Dir):
		return "the root's internal packages are for the root module: another module's version may differ"
	case !same && !slices.Contains(mayImport[from], target):
		return fmt.Sprintf("layer %s does not import layer %s", from, target)
	}
	return ""
}

// firstElement is the part of a path before its first slash.
func firstElement(p string) string {
	first, _, _ := strings.Cut(p, "/")
	return first
}

// repositoryDir turns an import path of this repository into its directory.
func repositoryDir(importPath string) (dir string, ours bool) {
	if importPath == corePath {
		return ".", true
	}
	return strings.CutPrefix(importPath, corePath+"/")
}

// moduleOf is the innermost of the modules' directories that dir lies in.
func moduleOf(dir string, modules []string) string {
	for ; dir != "."; dir = path.Dir(dir) {
		if slices.Contains(modules, dir) {
			return dir
		}
	}
	return "."
}

// inOne says whether an import path is one of modules or lies in one.
func inOne(importPath string, modules []string) bool {
	return slices.ContainsFunc(modules, func(m string) bool {
		return importPath == m || strings.HasPrefix(importPath, m+"/")
	})
}

func TestImportDirection(t *testing.T) {
	t.Parallel()
	root := repositoryRoot(t)
	var modules []string
	for _, m := range readModules(t, root) {
		modules = append(modules, m.Dir)
	}
	checked := 0
	for _, source := range readSources(t, root) {
		for _, to := range source.imports(t) {
			checked++
			if fault := importFault(importEdge{path.Dir(source.Path), source.Test, to}, modules); fault != "" {
				t.Errorf("%s imports %s: %s", source.Path, to, fault)
			}
		}
	}
	if checked == 0 {
		t.Error("no import found")
	}
}

func TestImportFault(t *testing.T) {
	t.Parallel()
	modules := []string{".", "store/filestore", "store/pgstore", "rheosuture", "rheowatermill", "cmd/rheo", "bench", "internal/tests/sqlitetest"}
	tests := []struct {
		dir, to string
		test    bool
		want    string // part of the fault; empty where there is none
	}{
		{dir: ".", to: "context"},
		{dir: ".", to: corePath + "/store"},
		{dir: ".", to: corePath + "/observe"},
		{dir: ".", to: corePath + "/internal/inflight"},
		{dir: ".", to: corePath + "/store/ledger", want: "layer core does not import layer ledger"},
		{dir: ".", to: corePath + "/store/storekit", want: "layer core does not import layer kit"},
		{dir: ".", to: corePath + "/store/memstore", want: "layer core does not import layer store"},
		{dir: ".", to: corePath + "/store/memstore", test: true},
		{dir: ".", to: corePath + "/store/filestore", test: true, want: "none of the others"},
		{dir: ".", to: "github.com/google/uuid", want: "standard library alone"},
		{dir: ".", to: "go.uber.org/goleak", want: "standard library alone"},
		{dir: ".", to: "go.uber.org/goleak", test: true},
		{dir: ".", to: "github.com/google/go-cmp/cmp", test: true},
		{dir: ".", to: "github.com/google/uuid", test: true, want: "standard library alone"},
		{dir: "store", to: "time"},
		{dir: "store", to: corePath, want: "layer contract does not import layer core"},
		{dir: "store", to: corePath + "/observe", want: "layer contract does not import layer contract"},
		{dir: "store", to: corePath + "/store/ledger", want: "layer contract does not import layer ledger"},
		{dir: "observe", to: corePath, want: "layer contract does not import layer core"},
		{dir: "store/ledger", to: "math/rand/v2"},
		{dir: "store/ledger", to: corePath, want: "layer ledger does not import layer core"},
		{dir: "store/ledger", to: corePath + "/store", want: "layer ledger does not import layer contract"},
		{dir: "store/ledger", to: corePath + "/internal/jsonscan", want: "layer ledger does not import layer internal"},
		{dir: "store/storekit", to: corePath + "/store/ledger"},
		{dir: "store/storekit", to: corePath + "/store/memstore", want: "layer kit does not import layer store"},
		{dir: "store/storekit", to: corePath + "/store/storetest", want: "layer kit does not import layer suite"},
		{dir: "internal/jsonscan", to: corePath + "/store/memstore", want: "layer internal does not import layer store"},
		{dir: "store/storetest", to: corePath},
		{dir: "store/storetest", to: corePath + "/store/memstore", want: "layer suite does not import layer store"},
		{dir: "store/storetest", to: "pgregory.net/rapid", want: "standard library alone"},
		{dir: "store/memstore", to: corePath + "/store/storekit"},
		{dir: "store/memstore", to: corePath + "/internal/jsonscan"},
		{dir: "store/memstore", to: corePath + "/store/storetest", want: "layer store does not import layer suite"},
		{dir: "store/memstore", to: corePath + "/store/storetest", test: true},
		{dir: "store/memstore", to: corePath + "/store/sqlitestore", want: "no store imports another"},
		{dir: "store/pgstore", to: corePath + "/store"},
		{dir: "store/pgstore", to: corePath + "/store/ledger"},
		{dir: "store/pgstore", to: corePath + "/store/memstore", test: true, want: "no store imports another"},
		{dir: "store/pgstore", to: corePath + "/store/pgstore/internal/sql"},
		{dir: "store/pgstore", to: corePath + "/internal/jsonscan", want: "internal packages are for the root module"},
		{dir: "store/pgstore", to: corePath + "/internal/storeparts"},
		{dir: "store/pgstore", to: corePath + "/internal/tests/testservers", test: true},
		{dir: "store/pgstore", to: corePath + "/rheootel", want: "layer store does not import layer integration"},
		{dir: "store/pgstore", to: "github.com/jackc/pgx/v5"},
		{dir: "rheosuture", to: corePath},
		{dir: "rheosuture", to: corePath + "/observe"},
		{dir: "rheosuture", to: corePath + "/store/memstore", want: "layer integration does not import layer store"},
		{dir: "rheosuture", to: corePath + "/store/memstore", test: true},
		{dir: "rheowatermill", to: corePath + "/store/storekit"},
		{dir: "rheowatermill", to: corePath + "/store/ledger", want: "layer integration does not import layer ledger"},
		{dir: "cmd/rheo", to: corePath + "/store/filestore"},
		{dir: "cmd/rheo", to: corePath + "/store/storekit", want: "layer command does not import layer kit"},
		{dir: "cmd/rheo", to: corePath + "/internal/wording"},
		{dir: "cmd/rheo", to: corePath + "/cmd/rheo/internal/demo"},
		{dir: "cmd/rheo", to: corePath + "/internal/retention", want: "internal packages are for the root module"},
		{dir: "dashboard", to: corePath + "/store/memstore", want: "layer integration does not import layer store"},
		{dir: "dashboard", to: corePath + "/jobs"},
		{dir: "dashboard", to: corePath + "/inbox", want: "layer integration does not import layer integration"},
		{dir: "jobs", to: corePath + "/dashboard", want: "layer integration does not import layer integration"},
		{dir: "examples/live", to: corePath + "/store/ledger", want: "layer example does not import layer ledger"},
		{dir: "bench", to: corePath + "/store/filestore"},
		{dir: "bench/cmd/compare", to: corePath + "/internal/tests/testservers"},
		{dir: "internal/tests/sqlitetest", to: corePath + "/store/sqlitestore", test: true},
		{dir: "internal/tests/sqlitetest", to: "modernc.org/sqlite", test: true},
		{dir: "internal/jsonscan", to: corePath + "/internal/tests/sqlitetest", want: "none of the others"},
		{dir: "gizmo", to: "context", want: "gizmo has no layer"},
		{dir: "store/gizmo", to: "context", want: "store/gizmo has no layer"},
		{dir: "store/memstore", to: corePath + "/store/gizmo", want: "store/gizmo has no layer"},
	}
	for _, tt := range tests {
		got := importFault(importEdge{tt.dir, tt.test, tt.to}, modules)
		if (got == "") != (tt.want == "") || !strings.Contains(got, tt.want) {
			t.Errorf("%s imports %s (test: %t): fault %q, want %q", tt.dir, tt.to, tt.test, got, tt.want)
		}
	}
}
