package rheootel

import (
	"sync"

	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/metric"
)

// Building an attribute set, such as stream=orders and group=billing, costs more than recording a measurement with it.
// This file therefore builds each set once and keeps it in a bounded cache.

const (
	outcomeKey = attribute.Key("rheo.outcome")
	typeKey    = attribute.Key("rheo.type")
)

// labels are a measurement's attributes, apart from those in [Options]. Empty labels are omitted.
type labels struct{ stream, group, operation, outcome, reason, key, eventType, kind, cause, severity string }

// labelOptions holds one attribute set in the option type that each kind of instrument takes.
type labelOptions struct {
	add     []metric.AddOption
	record  []metric.RecordOption
	observe []metric.ObserveOption
}

func (o *Observer) labelOptions(l labels) *labelOptions {
	return o.attributes.get(l, o.newLabelOptions)
}

func (o *Observer) newLabelOptions(l labels) *labelOptions {
	attributes := append(make([]attribute.KeyValue, 0, len(o.options.Attributes)+5), o.options.Attributes...)
	for _, a := range []attribute.KeyValue{
		attribute.String("rheo.stream", l.stream), attribute.String("rheo.group", l.group),
		attribute.String("rheo.operation", l.operation), outcomeKey.String(l.outcome), attribute.String("rheo.reason", l.reason),
		attribute.String("rheo.key", l.key), typeKey.String(l.eventType), attribute.String("rheo.kind", l.kind),
		attribute.String("rheo.cause", l.cause), attribute.String("rheo.severity", l.severity),
	} {
		if a.Value.AsString() != "" {
			attributes = append(attributes, a)
		}
	}
	option := metric.WithAttributeSet(attribute.NewSet(attributes...))
	return &labelOptions{
		add:     []metric.AddOption{option},
		record:  []metric.RecordOption{option},
		observe: []metric.ObserveOption{option},
	}
}

// cache is a bounded map that is safe for concurrent use.
type cache[K comparable, V any] struct {
	mu     sync.RWMutex
	values map[K]V
}

// maxCached bounds a cache, because a program can ask for any number of streams that don't exist.
const maxCached = 10_000

func (c *cache[K, V]) get(key K, newValue func(K) V) V {
	c.mu.RLock()
	value, ok := c.values[key]
	c.mu.RUnlock()
	if ok {
		return value
	}
	value = newValue(key)
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.values == nil {
		c.values = make(map[K]V)
	}
	if len(c.values) < maxCached {
		c.values[key] = value
	}
	return value
}
