package main

import (
	"context"
	"errors"
	"path/filepath"
	"sync"
	"time"

	"github.com/pegasuskv/pegasus/deploy/dev/services"
)

func (d *drill) url(path string) string { return d.files.url(path) }

// startServices starts Kafka and the storage. The test services declare a daemon dead within seconds,
// so it restores their default timeouts.
func (d *drill) startServices(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, 20*time.Minute) // the first start downloads the jars
	defer cancel()
	var starting sync.WaitGroup
	var kafkaErr error
	starting.Go(func() {
		d.kafka, kafkaErr = services.StartKafka(ctx, services.KafkaOptions{
			Dir: filepath.Join(d.dir, "kafka"), Secure: d.secure,
			Properties: map[string]string{"broker.session.timeout.ms": "9000", "broker.heartbeat.interval.ms": "2000"},
		})
	})
	daemons, storageErr := d.files.start(ctx)
	starting.Wait()
	if kafkaErr == nil {
		d.onClose(func() { _ = d.kafka.Close() })
	}
	if err := errors.Join(kafkaErr, storageErr); err != nil {
		return err
	}
	for _, daemon := range append(daemons, d.kafka.Brokers[0]) {
		d.usage.daemons[daemon.Name] = daemon.Pid()
	}
	return nil
}
