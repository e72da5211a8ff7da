package chaostest_test

import (
	"database/sql"
	"errors"
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"go.mongodb.org/mongo-driver/v2/bson"

	"github.com/rheo-go/rheo/internal/tests/testservers"
)

// situation is trouble that passes.
type situation struct {
	name string
	// needsWork means that only a consumer that writes can notice it.
	needsWork bool
}

var (
	readOnly      = &situation{name: "read-only"}
	full          = &situation{name: "disk or memory full", needsWork: true}
	loginRefused  = &situation{name: "login refused"}
	noConnections = &situation{name: "too many connections"}
	maintenance   = &situation{name: "maintenance", needsWork: true}
	silentPeer    = &situation{name: "silent peer"}
	slowCommits   = &situation{name: "slow commits"}
	noPrimary     = &situation{name: "no primary"}
	nameMoves     = &situation{name: "name moves"}

	// situations ends with the one after which the server is no primary.
	situations = []*situation{readOnly, full, loginRefused, noConnections, maintenance, silentPeer, slowCommits, noPrimary, nameMoves}
)

// trouble says how a server gets into a situation.
type trouble struct {
	begin, end func()
	// reason is a regular expression for the error of Health. If it is empty, the consumer must go on working.
	reason string
	// forNewConns means that only new connections have the trouble, so the others are cut.
	forNewConns bool
}

const (
	anyTimeout = "deadline|timeout|timed out|context ended"
	anyNetwork = "cannot reach|MySQL did not answer|outcome unknown"
)

func postgresTroubles(t *testing.T, server *testservers.Cluster) map[*situation]trouble {
	t.Helper()
	steps := func(database string, statements ...string) func() {
		return func() { runPsql(t, server, database, statements...) }
	}
	alter := func(what, begin, end, reason string) trouble {
		return trouble{steps("postgres", "ALTER "+what+" "+begin), steps("postgres", "ALTER "+what+" "+end), reason, true}
	}
	atCommit := func(body, reason string) trouble {
		return trouble{reason: reason, end: steps("shop", "DROP FUNCTION trouble CASCADE"), begin: steps("shop",
			"CREATE FUNCTION trouble() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN "+body+"; RETURN NULL; END $$",
			"CREATE CONSTRAINT TRIGGER trouble AFTER INSERT OR DELETE ON rheo_in_flight INITIALLY DEFERRED FOR EACH ROW EXECUTE FUNCTION trouble()")}
	}
	return map[*situation]trouble{
		readOnly:      alter("DATABASE shop", "SET default_transaction_read_only = on", "RESET ALL", "read-only"),
		full:          atCommit("RAISE disk_full", "disk_full"),
		loginRefused:  alter("ROLE app", "NOLOGIN", "LOGIN", "refuses the login"),
		noConnections: alter("ROLE app", "CONNECTION LIMIT 0", "CONNECTION LIMIT -1", "too many connections"),
		maintenance:   alter("DATABASE shop", "ALLOW_CONNECTIONS false", "ALLOW_CONNECTIONS true", "not currently accepting"),
		slowCommits:   atCommit("PERFORM pg_sleep(3.5)", ""),
		noPrimary:     {begin: func() { server.Stop(t) }, end: func() { server.Restart(t) }, reason: anyNetwork},
	}
}

func mariaDBTroubles(t *testing.T, server *testservers.MySQLServer) map[*situation]trouble {
	t.Helper()
	steps := func(statements string) func() { return func() { runMySQL(t, server, statements) } }
	alterUser := func(begin, end, reason string) trouble {
		return trouble{steps("ALTER USER app " + begin), steps("ALTER USER app " + end), reason, true}
	}
	atUpdate := func(body, reason string) trouble {
		return trouble{
			reason: reason, end: steps("SET sql_log_bin = 0; DROP TRIGGER shop.trouble"),
			begin: steps("SET sql_log_bin = 0; CREATE TRIGGER shop.trouble AFTER UPDATE ON shop.rheo_ledgers FOR EACH ROW " + body),
		}
	}
	return map[*situation]trouble{
		readOnly:      {begin: steps("SET GLOBAL read_only = 1"), end: steps("SET GLOBAL read_only = 0"), reason: "read-only"},
		full:          atUpdate("SIGNAL SQLSTATE 'HY000' SET MYSQL_ERRNO = 1114, MESSAGE_TEXT = 'The table is full'", "is full"),
		loginRefused:  alterUser("IDENTIFIED BY 'new'", "IDENTIFIED BY 'secret'", "refuses the login"),
		noConnections: alterUser("WITH MAX_USER_CONNECTIONS -1", "WITH MAX_USER_CONNECTIONS 0", "max_user_connections"),
		maintenance:   alterUser("ACCOUNT LOCK", "ACCOUNT UNLOCK", "locked"),
		slowCommits:   atUpdate("DO SLEEP(3.5)", ""),
		noPrimary:     {begin: func() { server.Kill(t) }, end: func() { server.Restart(t) }, reason: anyNetwork},
	}
}

// Redis has no commits that could be slow while it answers other commands.
func redisTroubles(t *testing.T, server *testservers.RedisServer, admin func(string) string) map[*situation]trouble {
	t.Helper()
	step := func(command string) func() { return func() { admin(command) } }
	return map[*situation]trouble{
		readOnly:      {begin: step(demoteRedis(t)), end: step("REPLICAOF NO ONE"), reason: "replica"},
		full:          {begin: step("CONFIG SET maxmemory 1"), end: step("CONFIG SET maxmemory 0")}, // consumers go on, and make room
		loginRefused:  {step("ACL SETUSER app off"), step("ACL SETUSER app on"), "password", true},
		noConnections: {step("CONFIG SET maxclients 1"), step("CONFIG SET maxclients 1000"), "max number of clients|" + anyNetwork, true},
		maintenance:   {begin: step("CLIENT PAUSE 600000 WRITE"), end: step("CLIENT UNPAUSE"), reason: anyTimeout},
		noPrimary:     {begin: func() { server.Kill(t) }, end: func() { server.Restart(t); admin(addRedisUser) }, reason: anyNetwork},
	}
}

func mongoTroubles(t *testing.T, admin func(string) (bson.Raw, error)) map[*situation]trouble {
	t.Helper()
	step := func(command string) func() { return mongoSteps(t, admin, command) }
	failing := func(commands, how, reason string) trouble {
		const failPoint = `{"configureFailPoint": "failCommand", "mode": `
		return trouble{
			reason: reason, end: step(failPoint + `"off"}`),
			begin: step(failPoint + `"alwaysOn", "data": {"appName": "app", "failCommands": [` + commands + `], ` + how + `}}`),
		}
	}
	const changes = `"update", "findAndModify", "bulkWrite"`
	refusesConns := failing(`"hello", "isMaster"`, `"closeConnection": true`, anyNetwork+"|"+anyTimeout) // as at maxIncomingConnections
	refusesConns.forNewConns = true
	return map[*situation]trouble{
		full:          failing(changes, `"errorCode": 14031`, "OutOfDiskSpace"),
		loginRefused:  {step(`{"updateUser": "app", "pwd": "new"}`), step(`{"updateUser": "app", "pwd": "secret"}`), "password", true},
		noConnections: refusesConns,
		maintenance:   {begin: step(`{"fsync": 1, "lock": true}`), end: step(`{"fsyncUnlock": 1}`), reason: anyTimeout + "|outcome unknown"},
		slowCommits:   failing(changes, `"blockConnection": true, "blockTimeMS": 3500`, ""),
		noPrimary: {
			begin:  step(`{"replSetStepDown": 600, "force": true}`),
			end:    func() { step(`{"replSetFreeze": 0}`)(); electMongo(t, admin) },
			reason: "primary",
		},
	}
}

// startLocal returns SQLite or the file store on a small disk of its own.
func startLocal(t *testing.T, kind string) *primary {
	t.Helper()
	dir := mountSmallDisk(t)
	path, filler := filepath.Join(dir, "rheo"), filepath.Join(dir, "filler")
	troubles := map[*situation]trouble{full: {
		reason: "full|no space", end: func() { noError(t, os.Remove(filler)) },
		begin: func() {
			if err := os.WriteFile(filler, make([]byte, smallDisk), 0o600); !errors.Is(err, syscall.ENOSPC) {
				t.Fatalf("the disk is not full: %v", err)
			}
		},
	}}
	if kind == fileStore { // it changes pages that it has already, so a consumer needs no room
		troubles[full] = trouble{begin: troubles[full].begin, end: troubles[full].end}
	} else {
		other, err := sql.Open("sqlite3", path)
		noError(t, err)
		t.Cleanup(func() { noError(t, other.Close()) })
		other.SetMaxOpenConns(1)
		step := func(statement string) func() {
			return func() { _, err := other.ExecContext(t.Context(), statement); noError(t, err) }
		}
		troubles[maintenance] = trouble{begin: step("BEGIN IMMEDIATE"), end: step("ROLLBACK"), reason: anyTimeout} // as during a VACUUM
	}
	return &primary{troubles: troubles, place: func(string) string { return path }}
}

const smallDisk = 8 << 20
