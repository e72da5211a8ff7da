package rolling

import (
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"go.uber.org/goleak"

	"github.com/rheo-go/rheo/internal/tests/testservers"
	"github.com/rheo-go/rheo/store/ledger"
)

var (
	storesFlag = flag.String("stores", "", "run the deploy on these stores: postgres,mysql,sqlite,mongo,redis")
	showLogs   = flag.Bool("logs", false, "show the logs of the processes also if the test passes")
)

const (
	longestTx  = 2 * time.Second
	backupTime = 3 * longestTx
)

func TestMain(m *testing.M) {
	if os.Getenv(placeVariable) != "" {
		os.Exit(shopMain())
	}
	goleak.VerifyTestMain(testservers.Main(m))
}

func TestRollingDeploy(t *testing.T) {
	if *storesFlag == "" {
		t.Skip("it measures time; run make rolling-deploy")
	}
	newProgram, err := os.Executable()
	noError(t, err)
	programs := map[string]string{"old": buildLastRelease(t), "new": newProgram}
	for store := range strings.SplitSeq(*storesFlag, ",") {
		t.Run(store, func(t *testing.T) {
			d := &deploy{T: t, programs: programs, place: startServers(t, store)}
			d.database = openDatabase(t, d.place)
			d.run()
		})
	}
}

func startServers(t *testing.T, store string) place {
	t.Helper()
	switch store {
	case postgresStore:
		return place{Store: store, Driver: "pgx", DSN: testservers.OwnPostgres(t).URL("postgres")}
	case mysqlStore:
		server := testservers.OwnMySQL(t)
		_, err := server.RunSQL(t.Context(), "CREATE DATABASE shop")
		noError(t, err)
		return place{Store: store, Driver: "mysql", DSN: "root@tcp(" + server.Address() + ")/shop?wait_timeout=30&timeout=5s&readTimeout=10s"}
	case sqliteStore:
		const settings = "?_txlock=immediate&_pragma=busy_timeout(5000)&_pragma=journal_mode(WAL)&_pragma=synchronous(FULL)"
		return place{Store: store, Driver: "sqlite", DSN: "file:" + filepath.Join(t.TempDir(), "shop.db") + settings}
	case mongoStore:
		return place{Store: store, DSN: testservers.OwnMongoSet(t, 1).URL()}
	case redisStore:
		at := startServers(t, postgresStore)
		at.Store = store
		at.Redis = testservers.OwnRedis(t).Address()
		return at
	}
	t.Fatalf("there is no store %q, only postgres, mysql, sqlite, mongo and redis", store)
	return place{}
}

// database is the test's own connection to the shop's database.
type database interface {
	// beginBackup holds the locks that a backup would. A migration that changes a table must wait for them.
	beginBackup() (end func())
	// abortTransactions ends the transactions that a killed process has left open.
	abortTransactions(p *process)
	// readOrders returns the number of orders of each customer.
	readOrders() map[int]int64
	// readEffects returns the effects in the order in which they were written.
	readEffects() []effect
}

// openDatabase also creates the shop's tables.
func openDatabase(t *testing.T, at place) database {
	t.Helper()
	if at.Store == mongoStore {
		return openMongoDatabase(t, at)
	}
	return openSQLDatabase(t, at)
}

// deploy is one run of the test.
type deploy struct {
	*testing.T
	programs map[string]string // by version
	place    place
	database database
	replicas [3]*process
	started  []*process
}

func (d *deploy) run() {
	for replica := range d.replicas {
		d.start(replica, "old")
	}
	d.waitForLoad()

	d.replicas[0].stop(d.T)
	endBackup := d.database.beginBackup()
	d.start(0, "new") // it migrates
	pause(d.Context(), backupTime)
	endBackup()
	d.waitForLoad()
	firstTick := time.Now()

	for _, step := range []struct {
		replica  int
		isKilled bool
		version  string
	}{
		{1, true, "old"}, // an old replica crashes, and starts on the new schema
		{1, false, "new"},
		{0, true, "old"}, // a new replica is rolled back
		{2, true, "new"},
		{0, false, "new"},
	} {
		if step.isKilled {
			d.kill(step.replica)
		} else {
			d.replicas[step.replica].stop(d.T)
		}
		d.start(step.replica, step.version)
		d.waitForLoad()
	}
	if d.place.Store == mongoStore {
		d.stageAndRollBack()
	}
	isSwitched := d.place.Store == postgresStore || d.place.Store == mysqlStore
	if isSwitched {
		d.checkTransactions()
		d.switchForthAndBack()
	}
	lastTick := time.Now().Add(-longestTx)

	d.finishEvents()
	if !isSwitched {
		d.checkTransactions()
	}
	d.checkWaits()
	result := outcome{
		orders: d.database.readOrders(), effects: d.database.readEffects(),
		firstTick: firstTick.Unix(), lastTick: lastTick.Unix(), hasOnlyPlainOrders: d.place.Store == redisStore,
	}
	d.Logf("%d effects", len(result.effects))
	if faults := result.findFaults(); len(faults) > 0 {
		d.Errorf("%d faults:\n%s", len(faults), strings.Join(faults[:min(len(faults), 20)], "\n"))
	}
}

// switchForthAndBack rolls one replica back, so that both versions are working during the switches.
func (d *deploy) switchForthAndBack() {
	steps := []func(){
		func() { d.restart(2, "old") },
		func() { d.switchGroups("ledgers") },
		func() { d.restart(1, "new") },
		func() { d.switchGroups("rows") },
		func() { d.restart(2, "new") },
	}
	for _, step := range steps {
		step()
		d.waitForLoad()
	}
}

// stageAndRollBack turns on staging once the old processes are gone, and turns it off before they return. The first old
// process starts as soon as that call has returned, and old processes finish all events.
func (d *deploy) stageAndRollBack() {
	steps := []func(){
		func() { d.setStaging(true) },
		func() { d.restart(1, "new") },
		func() {
			d.setStaging(false)
			d.restart(0, "old")
		},
		func() { d.restart(1, "old") },
		func() { d.restart(2, "old") },
	}
	for _, step := range steps {
		step()
		d.waitForLoad()
	}
}

func (d *deploy) restart(replica int, version string) {
	d.kill(replica)
	d.start(replica, version)
}

func (d *deploy) kill(replica int) {
	d.replicas[replica].kill()
	d.database.abortTransactions(d.replicas[replica])
}

func (d *deploy) start(replica int, version string) {
	name := fmt.Sprintf("process %d (%s)", len(d.started)+1, version)
	d.Logf("%s: replica %d becomes %s", time.Now().Format(time.TimeOnly), replica, name)
	d.replicas[replica] = startProcess(d.T, name, d.programs[version], d.place)
	d.started = append(d.started, d.replicas[replica])
}

// waitForLoad waits until each replica has handled more events, while so many wait that they need rows.
func (d *deploy) waitForLoad() {
	const events = 100
	handled := make(map[*process]int64)
	for _, p := range d.replicas {
		before, _ := p.status()
		handled[p] = before.Handled
	}
	d.waitForEach("handles events while many wait", func(p *process, now status) bool {
		return now.Handled >= handled[p]+events && now.Failed > ledger.FewDelayed && now.Behind > 0
	})
}

func (d *deploy) finishEvents() {
	for _, p := range d.replicas {
		p.stopOrders(d.T)
	}
	d.waitForEach("takes no more orders", func(_ *process, now status) bool { return !now.TakesOrders })
	d.waitForEach("has finished all events", func(_ *process, now status) bool { return now.Open == 0 })
	for _, p := range d.replicas {
		p.stop(d.T)
	}
}

// waitForEach waits until a new report of each replica meets the condition.
func (d *deploy) waitForEach(what string, isMet func(*process, status) bool) {
	deadline := time.Now().Add(5 * time.Minute)
	for _, p := range d.replicas {
		_, before := p.status()
		for pause(d.Context(), 50*time.Millisecond) {
			if i := slices.IndexFunc(d.replicas[:], (*process).hasEnded); i >= 0 {
				d.Fatalf("%s has ended by itself: %v", d.replicas[i].name, d.replicas[i].err)
			}
			now, reports := p.status()
			if reports > before && isMet(p, now) {
				break
			}
			if time.Now().After(deadline) {
				d.Fatalf("waited in vain until %s %s: %+v", p.name, what, now)
			}
		}
	}
}

// checkTransactions must run before a switch, which can make open transactions fail.
func (d *deploy) checkTransactions() {
	for _, p := range d.started {
		last, _ := p.status()
		if last.FailedTx > 0 {
			d.Errorf("%s: %d transactions of handlers have failed", p.name, last.FailedTx)
		}
	}
}

func (d *deploy) checkWaits() {
	for _, p := range d.started {
		last, _ := p.status()
		d.Logf("%s has handled %d events; its longest transaction took %v", p.name, last.Handled, last.LongestTx.Round(time.Millisecond))
		if last.LongestTx > longestTx {
			d.Errorf("%s: that is more than %v", p.name, longestTx)
		}
	}
}

func noError(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
