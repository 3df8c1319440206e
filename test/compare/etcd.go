package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"net/url"
	"time"

	"go.etcd.io/etcd/client/pkg/v3/types"
	"go.etcd.io/etcd/server/v3/embed"
)

// etcdQuotaBytes bounds etcd's database: the default of 2 GiB would end a run with large values.
const etcdQuotaBytes = 16 << 30

// runEtcd is one member of an etcd cluster, until ctx ends. All settings but addresses and the quota are etcd's defaults.
func runEtcd(ctx context.Context, args []string, stderr io.Writer) error {
	flags := flag.NewFlagSet("compare etcd", flag.ContinueOnError)
	flags.SetOutput(stderr)
	name := flags.String("name", "", "of the member")
	dir := flags.String("dir", "", "of its data")
	clientURL := flags.String("client", "", "URL for clients")
	peerURL := flags.String("peer", "", "URL on which to listen for members")
	cluster := flags.String("cluster", "", "NAME=PEER-URL of all members, separated by commas")
	if err := flags.Parse(args); err != nil {
		return errors.Join(errUsage, err)
	}
	cfg, err := etcdConfig(*name, *dir, *clientURL, *peerURL, *cluster)
	if err != nil {
		return err
	}
	e, err := embed.StartEtcd(cfg)
	if err != nil {
		return fmt.Errorf("start etcd member %s: %w", *name, err)
	}
	defer e.Close()
	select {
	case <-e.Server.ReadyNotify():
	case <-ctx.Done():
		return nil
	case <-time.After(60 * time.Second):
		return fmt.Errorf("etcd member %s is not ready after 60 s", *name)
	}
	select {
	case <-ctx.Done():
		return nil
	case err := <-e.Err():
		return fmt.Errorf("etcd member %s: %w", *name, err)
	}
}

func etcdConfig(name, dir, clientURL, peerURL, cluster string) (*embed.Config, error) {
	client, err := url.Parse(clientURL)
	if err != nil {
		return nil, fmt.Errorf("%w: --client: %w", errUsage, err)
	}
	peer, err := url.Parse(peerURL)
	if err != nil {
		return nil, fmt.Errorf("%w: --peer: %w", errUsage, err)
	}
	members, err := types.NewURLsMap(cluster)
	if err != nil {
		return nil, fmt.Errorf("%w: --cluster: %w", errUsage, err)
	}
	cfg := embed.NewConfig()
	cfg.Name, cfg.Dir = name, dir
	cfg.ListenClientUrls, cfg.AdvertiseClientUrls = []url.URL{*client}, []url.URL{*client}
	cfg.ListenPeerUrls, cfg.AdvertisePeerUrls = []url.URL{*peer}, members[name]
	cfg.InitialCluster = cluster
	cfg.QuotaBackendBytes = etcdQuotaBytes
	cfg.LogLevel = "warn"
	cfg.EnableGRPCGateway = true // as in etcd's own program
	return cfg, nil
}
