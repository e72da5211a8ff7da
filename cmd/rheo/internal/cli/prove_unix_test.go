//go:build unix

package cli

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"

	"github.com/redis/go-redis/v9"

	"github.com/rheo-go/rheo/cmd/rheo/internal/database"
	"github.com/rheo-go/rheo/cmd/rheo/internal/prove"
	"github.com/rheo-go/rheo/internal/tests/testservers"
	"github.com/rheo-go/rheo/internal/tests/tier"
)

// chooseTopics returns "" for all topics. Outside the long tier, only the file store runs them all, and the other stores
// run the topics that use a sandbox in special ways.
func (s *shellOf) chooseTopics() string {
	if tier.IsLong() || strings.HasPrefix(s.store, "file:") {
		return ""
	}
	return "deletion,heartbeats,transactions,faults"
}

func askRedis(t *testing.T, url, command string) string {
	t.Helper()
	options, err := redis.ParseURL(url)
	if err != nil {
		t.Fatal(err)
	}
	silenceRedisDriver()
	client := redis.NewClient(options)
	defer client.Close()
	var args []any
	for word := range strings.FieldsSeq(command) {
		args = append(args, word)
	}
	reply, err := client.Do(t.Context(), args...).Result()
	if err != nil {
		t.Fatalf("%s: %v", command, err)
	}
	return fmt.Sprint(reply)
}

// checkProofPasses also checks that the store is the same afterwards. ListAll returns the names of everything in its database.
func (s *shellOf) checkProofPasses(listAll func() any) (output string) {
	s.t.Helper()
	s.ok("migrate")
	s.createOne(s.t)
	describe := func() string { return fmt.Sprint(s.ok("query", "n"), s.ok("stream", "list"), listAll()) }
	before := describe()
	r := s.run("prove", "--json", "--only", s.chooseTopics())
	code := exitDone
	for _, result := range decodeEach[prove.Result](s.t, r.stdout) {
		if strings.Contains(fmt.Sprint(result.Findings), "file system in memory") { // true of the temporary directory of some machines
			code = exitFailed
		} else if result.Outcome == prove.Broken {
			s.t.Errorf("%+v", result)
		}
	}
	if r.code != code {
		s.t.Errorf("exit %d", r.code)
	}
	contains(s.t, r.stdout, `"a deleted stream is gone for every call","outcome":"held"`, `"topic":"faults"`)
	s.t.Log(r.stderr)
	if after := describe(); after != before {
		s.t.Errorf("before the proof:\n%s\nafter it:\n%s", before, after)
	}
	return r.stdout
}

// checkProofFinds checks that exactly one promise is broken, and that its result has all of the texts.
func (s *shellOf) checkProofFinds(texts ...string) {
	s.t.Helper()
	r := s.run("prove", "--json", "--only", "settings")
	var broken []prove.Result
	for _, result := range decodeEach[prove.Result](s.t, r.stdout) {
		if result.Outcome == prove.Broken {
			broken = append(broken, result)
		}
	}
	if r.code != exitFailed || len(broken) != 1 {
		s.t.Fatalf("exit %d\n%s%s", r.code, r.stdout, r.stderr)
	}
	contains(s.t, fmt.Sprint(broken), texts...)
	s.t.Log("\n" + (&app{width: terminalWidth}).formatResult(&broken[0]))
}

const (
	allCuts          = "30 connections were cut"
	heldTransactions = `"events are in the log if the transaction commits","outcome":"held"`
	listSandboxes    = "SELECT nspname::text FROM pg_namespace WHERE nspname LIKE 'rheo_prove%'"
)

func TestProvePostgres(t *testing.T) {
	t.Parallel()
	server := testservers.OwnPostgres(t, "fsync=on")
	url := server.URL("postgres")
	listAll := func() any {
		return askPostgres(t, url, "SELECT relname::text FROM pg_class UNION "+listSandboxes+" ORDER BY 1")
	}
	s := &shellOf{t: t, store: url}
	contains(t, s.checkProofPasses(listAll), allCuts, heldTransactions)

	pooled := &shellOf{t: t, store: testservers.PgBouncer(t, url)}
	pooled.checkProofFinds("transaction mode", "rheo_notify=off")
	pooled.store += "&rheo_notify=off&default_query_exec_mode=exec"
	contains(t, pooled.run("prove", "--json", "--only", "settings").stdout, "It is in transaction mode")
	if tier.IsLong() { // pgstore's own tests also run the suite through a pooler
		contains(t, pooled.checkProofPasses(listAll), allCuts, heldTransactions, "It is in transaction mode")
	}

	askPostgres(t, url, "DROP INDEX rheo_events_id")
	s.checkProofFinds("no valid unique index on (stream_id, partition, id)", "CREATE UNIQUE INDEX CONCURRENTLY")

	(&shellOf{t: t, store: testservers.OwnPostgres(t, "fsync=off").URL("postgres")}).checkProofFinds("fsync is off")
}

func TestProveMySQL(t *testing.T) {
	t.Parallel()
	server := testservers.OwnMySQL(t, "--innodb-flush-log-at-trx-commit=1", "--sync-binlog=1")
	name := server.CreateDatabase(t)
	ask := func(statements string) string {
		t.Helper()
		rows, err := server.RunSQL(t.Context(), "USE "+name+"; "+statements)
		if err != nil {
			t.Fatal(err)
		}
		return rows
	}
	s := &shellOf{t: t, store: server.URL(name)}
	s.ok("prove", "--only", "settings") // it needs no schema
	output := s.checkProofPasses(func() any { return ask("SHOW TABLES") })
	indexes := ask("SELECT COUNT(DISTINCT table_name, index_name) FROM information_schema.statistics WHERE table_schema = DATABASE()")
	contains(t, output, allCuts, heldTransactions, "All "+indexes+" indexes")
	(&shellOf{t: t, store: s.store + "?autocommit=0"}).checkProofFinds("autocommit is off")

	ask("ALTER TABLE rheo_events DROP KEY by_id")
	s.checkProofFinds("rheo_events has no valid unique index")
	ask(s.runDoctor().expect(database.Problem, "indexes", "").Command)

	ask("SET GLOBAL innodb_flush_log_at_trx_commit = 2; ALTER TABLE rheo_ledgers ENGINE = MyISAM")
	s.checkProofFinds("innodb_flush_log_at_trx_commit is 2", "rheo_ledgers uses MyISAM")
}

func TestProveRedis(t *testing.T) {
	tier.Ordinary(t)
	t.Parallel()
	url := testservers.OwnRedis(t, "appendfsync", "always").URL()
	s := &shellOf{t: t, store: url + "?rheo_prefix=a[b]*"} // a pattern of SCAN must escape it
	contains(t, s.checkProofPasses(func() any { return askRedis(t, url, "DBSIZE") }), allCuts)
	askRedis(t, url, "CONFIG SET appendfsync no")
	s.checkProofFinds("appendfsync is no")
}

// A proof creates a new store, which must not be refused on a server that it is meant to examine.
func TestProveWithSettingsThatLoseEvents(t *testing.T) {
	tier.Ordinary(t)
	t.Parallel()
	for store, want := range map[string]string{
		testservers.OwnRedis(t, "appendonly", "no").URL(): "appendonly yes",
		"sqlite:" + writeFile(t, "shop.db", ""):           "not in WAL mode",
	} {
		r := (&shellOf{t: t, store: store}).run("prove", "--json", "--only", "deletion")
		contains(t, r.stdout, want, `"a deleted stream is gone for every call","outcome":"held"`)
	}
}

func TestProveOnDisk(t *testing.T) {
	tier.Ordinary(t)
	t.Parallel()
	for _, kind := range []string{"file", "sqlite"} {
		t.Run(kind, func(t *testing.T) {
			t.Parallel()
			dir := t.TempDir()
			(&shellOf{t: t, store: kind + ":" + filepath.Join(dir, "store")}).checkProofPasses(func() any {
				beside, _ := filepath.Glob(filepath.Join(dir, "*"))
				inside, _ := filepath.Glob(filepath.Join(dir, "*", "*"))
				return append(beside, inside...)
			})
		})
	}
}

func TestProveCleansUpWhenItIsStopped(t *testing.T) {
	tier.Ordinary(t)
	t.Parallel()
	s := &shellOf{t: t, store: testservers.Postgres(t).Database(t)}
	expectSandboxes := func(when string, n int) {
		t.Helper()
		if names := askPostgres(t, s.store, listSandboxes); len(names) != n {
			t.Fatalf("sandboxes %s: %q", when, names)
		}
	}
	for _, signal := range []syscall.Signal{syscall.SIGINT, syscall.SIGKILL} {
		p := s.start("prove")
		for line := ""; line != "log"; {
			line = p.line()
		}
		expectSandboxes("during the proof", 1)
		if err := p.Process.Signal(signal); err != nil {
			t.Fatal(err)
		}
		if lines, code := p.rest(); code == exitDone || strings.Contains(fmt.Sprint(lines), "BROKEN") {
			t.Errorf("%v: exit %d, %q", signal, code, lines)
		}
		if signal == syscall.SIGKILL {
			expectSandboxes("after a kill", 1)
			s.ok("prove", "--remove", regexp.MustCompile(`rheo_prove_\w+`).FindString(p.stderr.String()))
		}
		expectSandboxes("after the signal "+signal.String(), 0)
	}
	out, _ := exec.Command("sh", "-c", `"$0" prove "$1" | sed '/^log$/q'`, os.Args[0], s.store).CombinedOutput()
	contains(t, string(out), "Removed the schema", "cannot write the output")
	expectSandboxes("after the end of a pipe", 0)
}

func TestProveBadInput(t *testing.T) {
	t.Parallel()
	s := newShell(t)
	for _, name := range []string{"public", "rheo_prove_", "rheo_prove_1f0c55e2a7b4/..", "rheo_prove_1f0c55e2a7b4, public"} {
		s.refused(exitUsage, "the name of a sandbox", "prove", "--remove", name)
	}
	s.refused(exitUsage, `no topic "lease"`, "prove", "--only", "lease")
	s.refused(exitUsage, "name the store once", "prove", "memory:")
}
