package mongostore

import (
	"context"
	"time"

	"go.mongodb.org/mongo-driver/v2/bson"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store/settings"
)

// A stream's document stores its settings twice. The settings field has all of them, and the config field repeats the
// [basicConfig] subset. Early releases changed only config, so the two can disagree in stored documents, and config then
// takes precedence. Every change therefore has to write both.

// basicConfig has the settings that every release knows, in their original order. Never add a field.
type basicConfig struct {
	Partitions     int           `json:"partitions"`
	MaxAge         time.Duration `json:"max_age,omitempty"`
	MaxEvents      int64         `json:"max_events,omitempty"`
	AbandonedAfter time.Duration `json:"abandoned_after,omitempty"`
	IndexKeys      bool          `json:"index_keys,omitempty"`
}

func basicConfigOf(s *settings.Stream) basicConfig {
	return basicConfig{Partitions: s.Partitions, MaxAge: s.MaxAge, MaxEvents: s.MaxEvents, AbandonedAfter: s.AbandonedAfter, IndexKeys: s.IndexKeys}
}

// streamConfig holds a stream's decoded settings, and the two raw fields for use in a compare-and-swap.
type streamConfig struct {
	decoded          settings.Stream
	config, settings string
}

// decodeConfig decodes the settings field, unless the config field disagrees with it.
func (d *streamDocument) decodeConfig() (*streamConfig, error) {
	basic, err := settings.DecodeStream(d.Config)
	if err != nil {
		return nil, err
	}
	basic.Partitions = d.Partitions // the earliest releases stored no config
	all, err := settings.DecodeStream(d.Settings)
	if err != nil {
		return nil, err
	}
	if basicConfigOf(&all) != basicConfigOf(&basic) {
		all = basic
	}
	return &streamConfig{decoded: all, config: d.Config, settings: d.Settings}, nil
}

// changeStream updates a stream's configuration. It returns false if another process changed the stream first.
func (m *mongoStore) changeStream(ctx context.Context, s *stream, wanted rheo.StreamConfig) (done bool, err error) {
	stored := s.config.Load()
	edited, err := stored.decoded.Ensure(ctx, wanted)
	if err != nil || edited.Document() == stored.decoded.Document() {
		return true, err
	}
	config, err := settings.KeepUnknown(stored.config, basicConfigOf(&edited))
	if err != nil {
		return false, err
	}
	filter := append(selectStream(s.name, s.log), hasText("config", stored.config), hasText("settings", stored.settings))
	update := setFields(bson.E{Key: "config", Value: config}, bson.E{Key: "settings", Value: edited.Document()})
	result, err := m.collections.streams.UpdateOne(ctx, filter, update)
	if err != nil {
		return false, m.writeError(ctx, err)
	}
	return result.MatchedCount > 0, nil
}
