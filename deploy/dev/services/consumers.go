package services

import (
	"context"
	"fmt"
)

// These jars serve only make feed-consumers, so Fetch leaves them out.
const (
	flinkJars    jarSet = "flink"
	connectJars  jarSet = "connect"
	jdbcSinkJars jarSet = "jdbcsink"
)

// FlinkJVM returns the command of a JVM with Flink SQL and its Kafka connector, up to its main class.
func FlinkJVM(ctx context.Context) ([]string, error) { return consumerJVM(ctx, flinkJars) }

// ConnectJVM returns the command of a JVM with Kafka Connect, up to its main class, and a plugin.path
// with Debezium's JDBC sink for PostgreSQL.
func ConnectJVM(ctx context.Context) (jvm []string, pluginPath string, err error) {
	plugin, err := jdbcSinkJars.fetch(ctx)
	if err != nil {
		return nil, "", fmt.Errorf("the plugin of Kafka Connect: %w", err)
	}
	jvm, err = consumerJVM(ctx, connectJars)
	return jvm, plugin.dir, err
}

func consumerJVM(ctx context.Context, set jarSet) ([]string, error) {
	java, jars, err := set.withJava(ctx)
	return []string{
		java, "-Xmx1g", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1", "-Dorg.slf4j.simpleLogger.defaultLogLevel=warn", "-cp", jars.classPath(),
	}, err
}
