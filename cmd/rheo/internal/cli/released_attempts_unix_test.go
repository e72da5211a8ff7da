//go:build unix

package cli

import (
	"encoding/json"
	"maps"
	"testing"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/tests/tier"
)

// raisedGroup is a group of the release f870c3d1, in which a job's policy raised the limit from 3.
type raisedGroup struct {
	record   string // the stream's fields about the raise
	settings string // the group's
	want     int    // its MaxAttempts after the migration
}

func TestMigrationRestoresRaisedAttempts(t *testing.T) {
	tier.Ordinary(t)
	t.Parallel()
	for way, groups := range map[string][]raisedGroup{
		"migrate": {
			{`{"raised_from":3,"raised_to":6}`, `{"max_attempts":6}`, 3},
			{`{"raised_from":3,"raised_to":6}`, `{"max_attempts":60}`, 60}, // chosen since
			{`{"raised_from":3,"raised_to":3}`, `{"max_attempts":8}`, 3},   // interrupted
		},
		"print": {
			{`{"raised_from":3,"raised_to":-1}`, `{"max_attempts":-1}`, 3},
			{`{"raised_from":3,"raised_to":-1}`, `{"max_attempts":-1,"ordering":"key","strict_order":true}`, -1},
			{`{"raised_to":6}`, `{"max_attempts":6}`, 6}, // chosen for all types
		},
	} {
		for _, name := range []string{"postgres", "mysql", "sqlite"} {
			t.Run(way+"/"+name, func(t *testing.T) {
				t.Parallel()
				d := dumpedStores[name](t)
				d.restore("testdata/released_jobs/f870c3d1/" + name)
				s := &shellOf{t: t, store: d.url}
				for i, g := range groups {
					s.storeRaisedGroup(queueStreams[i], g)
				}
				if way == "print" {
					d.runPrinted(s)
				} else {
					s.ok("migrate")
				}
				client := rheo.New(d.openAt(nil), nil)
				for i, g := range groups {
					info := value(client.Stream(queueStreams[i]).Group("workers").Info(t.Context()))(t)
					if info.Config.MaxAttempts != g.want {
						t.Errorf("%s with %s has %d attempts, want %d", g.settings, g.record, info.Config.MaxAttempts, g.want)
					}
				}
			})
		}
	}
}

func (s *shellOf) storeRaisedGroup(stream string, g raisedGroup) {
	t := s.t
	t.Helper()
	db, _ := s.openDatabase()
	merge := func(document, fields string) string {
		var merged, added map[string]json.RawMessage
		must(t, json.Unmarshal([]byte(document), &merged))
		must(t, json.Unmarshal([]byte(fields), &added))
		maps.Copy(merged, added)
		return string(value(json.Marshal(merged))(t))
	}
	edit := func(table, where, fields string) {
		var document string
		must(t, db.QueryRowContext(t.Context(), "SELECT config FROM "+table+where).Scan(&document))
		value(db.ExecContext(t.Context(), "UPDATE "+table+" SET config = '"+merge(document, fields)+"'"+where))(t)
	}
	named := " WHERE name = '" + stream + "'"
	record := merge(`{"name":"rheo_jobs","group":"workers"}`, g.record)
	edit("rheo_streams", named, `{"job_tables":[{"name":"other_jobs","group":"others","raised_from":1,"raised_to":6},`+record+`]}`)
	edit("rheo_groups", " WHERE stream_id = (SELECT id FROM rheo_streams"+named+")", g.settings)
}
