package mysqlstore

import (
	"strings"
	"testing"
)

// TestOtherServers has the settings of servers that no test can start.
func TestOtherServers(t *testing.T) {
	for _, test := range []struct {
		settings map[string]string
		refusal  string
	}{
		{map[string]string{"version": "8.0.16"}, ""},
		{map[string]string{"version": "10.6.0-MariaDB-log"}, ""},
		{map[string]string{"version": "8.0.15"}, "use MySQL 8.0.16"},
		{map[string]string{"version": "10.5.27-MariaDB"}, "MariaDB 10.6"},
		{map[string]string{"version": "8.0.30-TiDB-v8.5.0"}, "use MySQL"},
		{map[string]string{"version": "8.0.30-Vitess"}, "use MySQL"},
		{map[string]string{"version": "8.0.36-28.1", "wsrep_on": "ON", "wsrep_sync_wait": "1"}, "wsrep_sync_wait=3"},
		{map[string]string{"version": "8.0.36-28.1", "wsrep_on": "ON", "wsrep_sync_wait": "7"}, ""},
		{map[string]string{"version": "8.4.0", "transaction_isolation": "READ-UNCOMMITTED"}, "another isolation level"},
	} {
		test.settings["max_allowed_packet"] = "16777216"
		_, err := newServer(test.settings)
		if (err != nil) != (test.refusal != "") || err != nil && !strings.Contains(err.Error(), test.refusal) {
			t.Errorf("%v: got %v, want %q", test.settings, err, test.refusal)
		}
	}
}

// The settings come from one connection of the pool, on which your program may have changed them.
func TestEachStatementWaitsForGalera(t *testing.T) {
	s, err := newServer(map[string]string{"version": "10.11.19-MariaDB", "max_allowed_packet": "16777216", "wsrep_on": "ON", "wsrep_sync_wait": "3"})
	if err != nil || !strings.Contains(s.prefix, "wsrep_sync_wait=3") {
		t.Errorf("got %+v, %v", s, err)
	}
}

func TestOldMySQLGetsAWarningAboutTheLagView(t *testing.T) {
	for version, want := range map[string]int{"8.0.16": 1, "8.0.27-log": 1, "8.0.28": 0, "8.4.2": 0, "10.6.0-MariaDB": 0} {
		found := listVersionDefects(version, "shop_")
		if len(found) != want || want > 0 && !strings.Contains(found[0].Text, "shop_lag") {
			t.Errorf("%s: got %+v, want %d warnings", version, found, want)
		}
	}
}
