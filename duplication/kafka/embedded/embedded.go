// Package embedded is an in-process Kafka broker for the demo and tests. Given a folder, it stores
// each batch on disk before acknowledging it, and survives restarts.
//
// This package is not meant for applications, which use package core/client.
//
// It is not for production: nothing is replicated.
package embedded

import (
	"fmt"

	"github.com/twmb/franz-go/pkg/kfake"
)

// Options say what to start.
type Options struct {
	Dir     string // where its state is kept; "" = in memory, and gone after Close
	Brokers int    // 0 = 1
	Ports   []int  // one per broker; nil = free ones
	// Settings of brokers, by Kafka's names.
	Settings map[string]string
}

// Kafka is a running one.
type Kafka struct {
	Addresses []string // one per broker
	Cluster   *kfake.Cluster
}

// Start starts a Kafka on loopback addresses. It answers when Start returns. The caller calls Close.
func Start(o Options) (*Kafka, error) {
	settings := []kfake.Opt{kfake.NumBrokers(max(o.Brokers, 1))}
	if o.Dir != "" {
		settings = append(settings, kfake.DataDir(o.Dir), kfake.SyncWrites())
	}
	if o.Ports != nil {
		settings = append(settings, kfake.Ports(o.Ports...))
	}
	if o.Settings != nil {
		settings = append(settings, kfake.BrokerConfigs(o.Settings))
	}
	c, err := kfake.NewCluster(settings...)
	if err != nil {
		return nil, fmt.Errorf("start the embedded Kafka: %w", err)
	}
	return &Kafka{Addresses: c.ListenAddrs(), Cluster: c}, nil
}

// Close ends it.
func (k *Kafka) Close() error {
	k.Cluster.Close()
	return nil
}
