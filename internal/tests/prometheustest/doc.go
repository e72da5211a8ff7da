// Package prometheustest checks that the guide, the alert rules and the dashboard use the metrics that rheootel serves
// to Prometheus. It is a separate module, so that rheootel doesn't depend on the exporter.
package prometheustest
