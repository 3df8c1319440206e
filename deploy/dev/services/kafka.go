package services

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/pegasuskv/pegasus/internal/testenv/jars"

	"github.com/segmentio/kafka-go"

	"github.com/pegasuskv/pegasus/internal/testenv/harness"
)

// The users of a secure Kafka: one known to the mechanism PLAIN, one to SCRAM-SHA-256 and SCRAM-SHA-512.
const (
	PlainUser, PlainPassword = "alice", "alice-secret"
	ScramUser, ScramPassword = "bob", "bob-secret"
)

// KafkaOptions say which Kafka to start.
type KafkaOptions struct {
	Dir     string // a folder of its own, for data, settings and logs; made if missing
	Brokers int    // 1 or 3, each broker and controller in one; 0 = 1. With 3, topics have 3 replicas and need 2 in sync unless they say otherwise.
	Secure  bool   // also listen with TLS and SASL (PLAIN, SCRAM-SHA-256, SCRAM-SHA-512)
	// Hardened adds an authorizer, and a listener with GSSAPI, OAUTHBEARER and sessions that expire.
	// It needs Secure.
	Hardened *HardenedKafka
	// Defaults leaves out the settings that only make tests faster or more predictable: see testSettings.
	Defaults bool
	// Proxied adds listeners to a single broker. It maps the address of each to that of a proxy in front
	// of it, which the listener advertises.
	Proxied map[string]string
	// Properties are added to each broker's settings, and win over ours.
	Properties map[string]string

	detached bool
}

// Kafka is a running Kafka. Its fields are not to be changed.
type Kafka struct {
	Brokers         []*Daemon
	Addresses       []string // one per broker, without TLS and SASL
	SecureAddresses []string // one per broker, with TLS and SASL; nil unless Secure was asked for
	CAFile          string   // PEM of the authority behind SecureAddresses
	// HardenedAddresses has one address per broker; nil unless Hardened was asked for.
	HardenedAddresses []string

	issuer *tokenIssuer
}

// clusterID is any 16 bytes in base64; the brokers of one cluster share it.
const clusterID = "4L6g3nShT-eMCtK--X86sw"

// StartKafka starts a Kafka and waits until every broker is known to the cluster and answers (Ready). On failure nothing is left
// running. The caller calls Close.
func StartKafka(ctx context.Context, opts KafkaOptions) (*Kafka, error) {
	opts.Brokers = max(opts.Brokers, 1)
	jvm, err := KafkaJVM(ctx)
	if err != nil {
		return nil, err
	}
	k, err := newKafka(ctx, opts, jvm)
	if err != nil {
		return nil, err
	}
	if err := launch(ctx, k.Ready, k.Brokers...); err != nil {
		return nil, err
	}
	return k, nil
}

// newKafka writes the settings and formats the data folders; nothing runs yet.
func newKafka(ctx context.Context, opts KafkaOptions, jvm []string) (*Kafka, error) {
	if err := os.MkdirAll(opts.Dir, 0o755); err != nil {
		return nil, err
	}
	ports, err := freePorts(4 * opts.Brokers)
	if err != nil {
		return nil, err
	}
	nodes := make([]kafkaNode, opts.Brokers)
	for i := range nodes {
		nodes[i] = kafkaNode{
			id: i + 1, plain: ports[4*i], controller: ports[4*i+1], secure: ports[4*i+2], hardened: ports[4*i+3],
			dir: filepath.Join(opts.Dir, fmt.Sprintf("broker%d", i+1)),
		}
	}
	k := &Kafka{}
	if opts.Secure {
		if k.CAFile, err = writeCertificates(opts.Dir); err != nil {
			return nil, err
		}
	}
	if opts.Hardened != nil {
		if k.issuer, err = newTokenIssuer(opts.Dir); err != nil {
			return nil, err
		}
		jvm = slices.Concat(jvm, opts.Hardened.jvmFlags(opts.Dir))
	}
	var formats sync.WaitGroup
	errs := make([]error, len(nodes))
	for i, n := range nodes {
		formats.Go(func() { errs[i] = n.format(ctx, opts, nodes, jvm) })
		k.Brokers = append(k.Brokers, &Daemon{
			Name: fmt.Sprintf("broker %d", n.id), Log: filepath.Join(opts.Dir, fmt.Sprintf("broker%d.log", n.id)), detached: opts.detached,
			command: slices.Concat(jvm, []string{"kafka.Kafka", n.settingsFile()}),
		})
		k.Addresses = append(k.Addresses, loopback(n.plain))
		if opts.Secure {
			k.SecureAddresses = append(k.SecureAddresses, loopback(n.secure))
		}
		if opts.Hardened != nil {
			k.HardenedAddresses = append(k.HardenedAddresses, loopback(n.hardened))
		}
	}
	formats.Wait()
	return k, errors.Join(errs...)
}

// kafkaNode is one broker and controller.
type kafkaNode struct {
	id                                  int
	plain, secure, hardened, controller int // ports
	dir                                 string
}

func (n kafkaNode) settingsFile() string { return n.dir + ".properties" }

func (n kafkaNode) format(ctx context.Context, opts KafkaOptions, all []kafkaNode, jvm []string) error {
	var text strings.Builder
	settings := n.settings(opts, all)
	for _, name := range sortedKeys(settings) {
		fmt.Fprintf(&text, "%s=%s\n", name, settings[name])
	}
	if err := os.WriteFile(n.settingsFile(), []byte(text.String()), 0o600); err != nil {
		return err
	}
	args := slices.Concat(jvm[1:], []string{"kafka.tools.StorageTool", "format", "-t", clusterID, "-c", n.settingsFile()})
	if opts.Secure {
		for _, mechanism := range []string{"SCRAM-SHA-256", "SCRAM-SHA-512"} {
			args = append(args, "--add-scram", fmt.Sprintf("%s=[name=%s,password=%s]", mechanism, ScramUser, ScramPassword))
		}
	}
	if out, err := exec.CommandContext(ctx, jvm[0], args...).CombinedOutput(); err != nil {
		return fmt.Errorf("format the data of broker %d: %w: %s", n.id, err, out)
	}
	return nil
}

func (n kafkaNode) settings(opts KafkaOptions, all []kafkaNode) map[string]string {
	var voters []string
	for _, v := range all {
		voters = append(voters, fmt.Sprintf("%d@%s", v.id, loopback(v.controller)))
	}
	advertised := "PLAINTEXT://" + loopback(n.plain)
	protocols := "PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT"
	if opts.Secure {
		advertised += ",SASL_SSL://" + loopback(n.secure)
		protocols += ",SASL_SSL:SASL_SSL"
	}
	if opts.Hardened != nil {
		advertised += ",HARDENED://" + loopback(n.hardened)
		protocols += ",HARDENED:SASL_SSL"
	}
	settings := map[string]string{
		"process.roles":                  "broker,controller",
		"node.id":                        fmt.Sprint(n.id),
		"controller.quorum.voters":       strings.Join(voters, ","),
		"listeners":                      advertised + ",CONTROLLER://" + loopback(n.controller),
		"advertised.listeners":           advertised,
		"listener.security.protocol.map": protocols,
		"controller.listener.names":      "CONTROLLER",
		"inter.broker.listener.name":     "PLAINTEXT",
		"log.dirs":                       n.dir,
	}
	for i, addr := range sortedKeys(opts.Proxied) {
		name := fmt.Sprint(",PROXIED", i)
		settings["listeners"] += name + "://" + addr
		settings["advertised.listeners"] += name + "://" + opts.Proxied[addr]
		settings["listener.security.protocol.map"] += name + ":PLAINTEXT"
	}
	if !opts.Defaults {
		maps.Copy(settings, testSettings(len(all)))
	}
	if opts.Secure {
		maps.Copy(settings, secureSettings(opts.Dir))
	}
	if opts.Hardened != nil {
		maps.Copy(settings, opts.Hardened.settings(opts.Dir))
	}
	maps.Copy(settings, opts.Properties)
	return settings
}

// testSettings are all that differ from Kafka's defaults, apart from addresses and security.
func testSettings(brokers int) map[string]string {
	// Internal topics, too, have as many replicas as there are brokers, and survive the loss of one of three.
	replicas, inSync := fmt.Sprint(brokers), fmt.Sprint(brokers/2+1)
	settings := map[string]string{
		"auto.create.topics.enable":                        "false",
		"default.replication.factor":                       replicas,
		"min.insync.replicas":                              inSync,
		"offsets.topic.replication.factor":                 replicas,
		"offsets.topic.num.partitions":                     "1",
		"transaction.state.log.replication.factor":         replicas,
		"transaction.state.log.min.isr":                    inSync,
		"transaction.state.log.num.partitions":             "1",
		"share.coordinator.state.topic.replication.factor": replicas,
		"share.coordinator.state.topic.min.isr":            inSync,
		"group.initial.rebalance.delay.ms":                 "0",
		// A broker that was killed is refused until its old session has ended: 9 s by default.
		"broker.session.timeout.ms":    "1500",
		"broker.heartbeat.interval.ms": "300",
		// Old segments go soon, so that a test can watch retention.
		"log.retention.check.interval.ms": "500",
	}
	if brokers > 1 {
		settings["broker.session.timeout.ms"], settings["broker.heartbeat.interval.ms"] = "3000", "500"
	}
	return settings
}

func secureSettings(dir string) map[string]string {
	const login = "org.apache.kafka.common.security."
	return map[string]string{
		"sasl.enabled.mechanisms":                               "PLAIN,SCRAM-SHA-256,SCRAM-SHA-512",
		"listener.name.sasl_ssl.plain.sasl.jaas.config":         fmt.Sprintf(`%splain.PlainLoginModule required user_%s="%s";`, login, PlainUser, PlainPassword),
		"listener.name.sasl_ssl.scram-sha-256.sasl.jaas.config": login + "scram.ScramLoginModule required;",
		"listener.name.sasl_ssl.scram-sha-512.sasl.jaas.config": login + "scram.ScramLoginModule required;",
		"ssl.keystore.type":                                     "PEM",
		"ssl.keystore.location":                                 filepath.Join(dir, brokerPEM),
		"ssl.client.auth":                                       "none",
	}
}

// Ready waits until every broker that runs is known to the cluster, there is a controller, and every partition of every topic has a
// leader that answers. A broker that accepts connections or shows metadata does not take records yet; one that passes this does.
func (k *Kafka) Ready(ctx context.Context) error {
	client, done := k.client()
	defer done()
	err := poll(ctx, func() error {
		want := 0
		for _, broker := range k.Brokers {
			if broker.Running() {
				want++
			} else if broker.Pid() != 0 && want == 0 && !k.anyRunning() {
				return harness.Abort(broker.process.Ended())
			}
		}
		return ready(ctx, client, want)
	})
	if err != nil {
		return fmt.Errorf("wait for Kafka at %s: %w", strings.Join(k.Addresses, ","), errors.Join(err, k.firstFailure()))
	}
	return nil
}

func (k *Kafka) daemons() []*Daemon { return k.Brokers }

func (k *Kafka) anyRunning() bool { return slices.ContainsFunc(k.Brokers, (*Daemon).Running) }

func (k *Kafka) firstFailure() error {
	for _, broker := range k.Brokers {
		if err := broker.process.Ended(); err != nil {
			return err
		}
	}
	return nil
}

func ready(ctx context.Context, client *kafka.Client, brokers int) error {
	// The request may hang where a broker is half up; the next try is a new one.
	ctx, cancel := context.WithTimeout(ctx, 2*time.Second)
	defer cancel()
	meta, err := client.Metadata(ctx, &kafka.MetadataRequest{})
	if err != nil {
		return err
	}
	if len(meta.Brokers) < brokers || meta.Controller.Port == 0 {
		return fmt.Errorf("%d of %d brokers are known, controller %q", len(meta.Brokers), brokers, meta.Controller.Host)
	}
	// Each is asked by its leader's address: the library leaves internal topics out of what it knows of leaders, and would ask any broker.
	asks := map[int]*kafka.ListOffsetsRequest{} // by that port
	for _, topic := range meta.Topics {
		if topic.Error != nil {
			return fmt.Errorf("topic %s: %w", topic.Name, topic.Error)
		}
		for _, partition := range topic.Partitions {
			port := partition.Leader.Port
			if port == 0 {
				return fmt.Errorf("topic %s, partition %d has no leader", topic.Name, partition.ID)
			}
			if asks[port] == nil {
				asks[port] = &kafka.ListOffsetsRequest{Addr: kafka.TCP(loopback(port)), Topics: map[string][]kafka.OffsetRequest{}}
			}
			asks[port].Topics[topic.Name] = append(asks[port].Topics[topic.Name], kafka.LastOffsetOf(partition.ID))
		}
	}
	for _, ask := range asks {
		if err := answered(ctx, client, ask); err != nil {
			return err
		}
	}
	return nil
}

// answered says whether every partition that is asked about answers.
func answered(ctx context.Context, client *kafka.Client, ask *kafka.ListOffsetsRequest) error {
	offsets, err := client.ListOffsets(ctx, ask)
	if err != nil {
		return err
	}
	for topic, partitions := range offsets.Topics {
		for _, p := range partitions {
			if p.Error != nil {
				return fmt.Errorf("topic %s, partition %d: %w", topic, p.Partition, p.Error)
			}
		}
	}
	return nil
}

// InSync waits until every partition of every topic has exactly so many replicas in sync. After a broker was killed or paused that is when
// the others go on without it; after it is back, when the next one may go.
func (k *Kafka) InSync(ctx context.Context, replicas int) error {
	client, done := k.client()
	defer done()
	err := poll(ctx, func() error {
		meta, err := client.Metadata(ctx, &kafka.MetadataRequest{})
		if err != nil {
			return err
		}
		for _, topic := range meta.Topics {
			for _, p := range topic.Partitions {
				if len(p.Isr) != replicas {
					return fmt.Errorf("topic %s, partition %d has %d replicas in sync, not %d", topic.Name, p.ID, len(p.Isr), replicas)
				}
			}
		}
		return nil
	})
	if err != nil {
		return fmt.Errorf("wait for the replicas of Kafka at %s: %w", strings.Join(k.Addresses, ","), errors.Join(err, k.firstFailure()))
	}
	return nil
}

// client returns a client of its own and what ends it. Metadata is kept short: brokers come and go here.
func (k *Kafka) client() (*kafka.Client, func()) {
	transport := &kafka.Transport{MetadataTTL: 200 * time.Millisecond, DialTimeout: time.Second}
	return &kafka.Client{Addr: kafka.TCP(k.Addresses...), Transport: transport, Timeout: 4 * time.Second}, transport.CloseIdleConnections
}

// CreateTopic creates a topic and waits until each of its partitions takes records.
func (k *Kafka) CreateTopic(ctx context.Context, topic kafka.TopicConfig) error {
	client, done := k.client()
	defer done()
	err := poll(ctx, func() error { // a broker that was just started may take longer than the client waits
		response, err := client.CreateTopics(ctx, &kafka.CreateTopicsRequest{Topics: []kafka.TopicConfig{topic}})
		if err == nil {
			err = response.Errors[topic.Topic]
		}
		if errors.Is(err, kafka.TopicAlreadyExists) { // by a call whose answer was lost
			return nil
		}
		return err
	})
	if err != nil {
		return fmt.Errorf("create topic %s: %w", topic.Topic, err)
	}
	err = poll(ctx, func() error {
		meta, err := client.Metadata(ctx, &kafka.MetadataRequest{Topics: []string{topic.Topic}})
		if err != nil {
			return err
		}
		if len(meta.Topics) != 1 || len(meta.Topics[0].Partitions) < topic.NumPartitions {
			return errors.New("not every partition is known yet")
		}
		return ready(ctx, client, 0)
	})
	if err != nil {
		return fmt.Errorf("wait for topic %s: %w", topic.Topic, err)
	}
	return nil
}

// Close kills the brokers: what they stored goes with their folder.
func (k *Kafka) Close() error { return killAll(k.Brokers...) }

// KafkaJVM is the command line of a JVM with Kafka's class path, with an archive of its classes: a start takes 2 to 4 s with it
// instead of 6 to 10.
func KafkaJVM(ctx context.Context) ([]string, error) {
	java, cached, err := jars.Kafka.WithJava(ctx)
	if err != nil {
		return nil, err
	}
	version, err := exec.CommandContext(ctx, java, "-version").CombinedOutput()
	if err != nil {
		return nil, fmt.Errorf("ask %s for its version: %w", java, err)
	}
	// An archive fits one JVM and one class path; the class path is in the folder's name.
	sum := sha256.Sum256(version)
	archive := filepath.Join(cached.Dir, "classes-"+hex.EncodeToString(sum[:6])+".jsa")
	jvm := func(flag string) []string {
		return []string{java, "-Xms256m", "-Xmx1g", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1", flag, "-Dorg.slf4j.simpleLogger.defaultLogLevel=warn", "-cp", cached.ClassPath()}
	}
	err = jars.Once(ctx, archive, func(temporary string) error {
		return dumpClasses(ctx, jvm("-XX:ArchiveClassesAtExit="+temporary), cached.Dir)
	})
	if err != nil {
		return nil, fmt.Errorf("make the class archive %s: %w", archive, err)
	}
	return jvm("-XX:SharedArchiveFile=" + archive), nil
}

// dumpClasses runs a broker once; it writes the archive when it is asked to stop.
func dumpClasses(ctx context.Context, jvm []string, dir string) error {
	work, err := os.MkdirTemp(dir, "dump-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(work)
	// The formatting JVM would write an archive too, of its own classes only.
	plain := slices.DeleteFunc(slices.Clone(jvm), func(arg string) bool { return strings.HasPrefix(arg, "-XX:ArchiveClassesAtExit") })
	k, err := newKafka(ctx, KafkaOptions{Dir: work, Brokers: 1}, plain)
	if err != nil {
		return err
	}
	broker := k.Brokers[0]
	broker.command = slices.Concat(jvm, broker.command[len(plain):])
	defer k.Close()
	if err := launch(ctx, k.Ready, broker); err != nil {
		return err
	}
	select {
	case <-broker.process.Stop(syscall.SIGTERM):
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}
