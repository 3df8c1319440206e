package services

import "context"

// KafkaJVM returns the command line of a JVM with Kafka's class path, for a caller that configures a
// broker by itself.
func KafkaJVM(ctx context.Context) ([]string, error) {
	java, jars, err := kafkaJars.withJava(ctx)
	if err != nil {
		return nil, err
	}
	return kafkaJVM(ctx, java, jars)
}

// HadoopJVM is like KafkaJVM, with Hadoop's class path.
func HadoopJVM(ctx context.Context) ([]string, error) {
	jvm, _, err := hadoopJVM(ctx, smallJVM)
	return jvm, err
}
