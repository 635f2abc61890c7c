//! Publishes messages to AMQP, Kafka, MQTT, NATS and Redis, and waits for their confirmation.
