package mongostore_test

import (
	"bytes"
	"errors"
	"log/slog"
	"strings"
	"testing"

	"go.mongodb.org/mongo-driver/v2/bson"
	"go.mongodb.org/mongo-driver/v2/mongo"
	"go.mongodb.org/mongo-driver/v2/mongo/options"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/tests/tier"
	"github.com/rheo-go/rheo/store/mongostore"
)

func TestBadSettingsOfANewInstallation(t *testing.T) {
	tier.Ordinary(t)
	t.Parallel()
	for says, o := range map[string]*options.CreateCollectionOptionsBuilder{
		"default collation": options.CreateCollection().SetCollation(&options.Collation{Locale: "en", Strength: 2}),
		"is capped":         options.CreateCollection().SetCapped(true).SetSizeInBytes(4096),
		"is a timeseries":   options.CreateCollection().SetTimeSeriesOptions(options.TimeSeries().SetTimeField("at")),
	} {
		s := &process{database: shared.open(t), options: mongostore.Options{Prefix: newPrefix()}}
		s.open(t)
		if err := s.database.CreateCollection(t.Context(), s.options.Prefix+"log", o); err != nil {
			t.Fatal(err)
		}
		expectError(t, s.EnsureSchema(t.Context()), rheo.ErrRefused, says)
		_, err := s.client.EnsureStream(t.Context(), "s", nil)
		expectError(t, err, rheo.ErrRefused, says)
		if err := errors.Join(s.collection("log").Drop(t.Context()), s.EnsureSchema(t.Context())); err != nil {
			t.Errorf("after dropping a collection that %s: %v", says, err)
		}
	}
}

func TestBadSettingsOfTimeMarks(t *testing.T) {
	tier.Ordinary(t)
	t.Parallel()
	s := &process{database: shared.open(t), options: mongostore.Options{Prefix: newPrefix()}}
	s.open(t)
	capped := options.CreateCollection().SetCapped(true).SetSizeInBytes(4096)
	if err := s.database.CreateCollection(t.Context(), s.options.Prefix+"time_marks", capped); err != nil {
		t.Fatal(err)
	}
	if advice, err := s.Advise(t.Context()); err != nil || len(advice) != 1 || !strings.Contains(advice[0], "is capped") {
		t.Errorf("got the advice %q, %v", advice, err)
	}
}

func TestBadSettingsOfAnInstallationInUse(t *testing.T) {
	tier.Ordinary(t)
	t.Parallel()
	var log bytes.Buffer
	s := &process{database: shared.open(t), options: mongostore.Options{Prefix: newPrefix(), Logger: slog.New(slog.NewTextHandler(&log, nil))}}
	s.open(t)
	s.create(t, "s", 1)
	if advice, err := s.Advise(t.Context()); len(advice) > 0 || err != nil {
		t.Fatalf("the store's own collections get the advice %q, %v", advice, err)
	}
	ttl := mongo.IndexModel{Keys: bson.D{{Key: "at", Value: 1}}, Options: options.Index().SetExpireAfterSeconds(60)}
	if _, err := s.collection("log").Indexes().CreateOne(t.Context(), ttl); err != nil {
		t.Fatal(err)
	}
	validator := options.CreateCollection().SetValidator(bson.D{{Key: "total", Value: 1}})
	if err := s.database.CreateCollection(t.Context(), s.options.Prefix+"scheduled", validator); err != nil {
		t.Fatal(err)
	}
	s.newStore(t).create(t, "other", 1)
	if text := log.String(); !strings.Contains(text, "drop the TTL index") || !strings.Contains(text, "has a validator") {
		t.Errorf("the warnings are %q", text)
	}

	removeValidator := bson.D{{Key: "collMod", Value: s.options.Prefix + "scheduled"}, {Key: "validator", Value: bson.D{}}}
	err := errors.Join(s.collection("log").Indexes().DropOne(t.Context(), "at_1"), s.database.RunCommand(t.Context(), removeValidator).Err())
	log.Reset()
	s.newStore(t).create(t, "third", 1)
	if err != nil || strings.Contains(log.String(), "WARN") {
		t.Errorf("after following the advice: %v, and the warnings are %q", err, &log)
	}
}
