"""The one rule that decides which of Kafka's errors are retried.

`KafkaError.retriable()` is not enough: librdkafka sets that flag in few of its calls, whatever the code is.
"""

from confluent_kafka import KafkaError

_FETCH_SESSION_TOPIC_ID_ERROR = 106  # librdkafka 2.16 has no name for it

BY_PROTOCOL = frozenset(
    (
        KafkaError.INVALID_MSG,
        KafkaError.UNKNOWN_TOPIC_OR_PART,
        KafkaError.LEADER_NOT_AVAILABLE,
        KafkaError.NOT_LEADER_FOR_PARTITION,
        KafkaError.REQUEST_TIMED_OUT,
        KafkaError.REPLICA_NOT_AVAILABLE,
        KafkaError.NETWORK_EXCEPTION,
        KafkaError.COORDINATOR_LOAD_IN_PROGRESS,
        KafkaError.COORDINATOR_NOT_AVAILABLE,
        KafkaError.NOT_COORDINATOR,
        KafkaError.NOT_ENOUGH_REPLICAS,
        KafkaError.NOT_ENOUGH_REPLICAS_AFTER_APPEND,
        KafkaError.NOT_CONTROLLER,
        KafkaError.CONCURRENT_TRANSACTIONS,
        KafkaError.KAFKA_STORAGE_ERROR,
        KafkaError.FETCH_SESSION_ID_NOT_FOUND,
        KafkaError.INVALID_FETCH_SESSION_EPOCH,
        KafkaError.LISTENER_NOT_FOUND,
        KafkaError.FENCED_LEADER_EPOCH,
        KafkaError.UNKNOWN_LEADER_EPOCH,
        KafkaError.OFFSET_NOT_AVAILABLE,
        KafkaError.PREFERRED_LEADER_NOT_AVAILABLE,
        KafkaError.ELIGIBLE_LEADERS_NOT_AVAILABLE,
        KafkaError.ELECTION_NOT_NEEDED,
        KafkaError.UNSTABLE_OFFSET_COMMIT,
        KafkaError.THROTTLING_QUOTA_EXCEEDED,
        KafkaError.UNKNOWN_TOPIC_ID,
        KafkaError.INCONSISTENT_TOPIC_ID,
        _FETCH_SESSION_TOPIC_ID_ERROR,
        KafkaError.SHARE_SESSION_NOT_FOUND,
        KafkaError.INVALID_SHARE_SESSION_EPOCH,
        KafkaError.SHARE_SESSION_LIMIT_REACHED,
    )
)
"""The codes that Kafka's protocol calls retriable. A test compares them with those of Kafka's Java client."""
UNANSWERED = frozenset(
    (
        KafkaError._TIMED_OUT,
        KafkaError._TIMED_OUT_QUEUE,
        KafkaError._MSG_TIMED_OUT,
        KafkaError._TRANSPORT,
        KafkaError._ALL_BROKERS_DOWN,
        KafkaError._DESTROY_BROKER,
    )
)
"""librdkafka's codes for a request that no broker has answered."""
_STALE_METADATA = frozenset(
    (KafkaError._UNKNOWN_TOPIC, KafkaError._UNKNOWN_PARTITION, KafkaError._WAIT_COORD)
)
_RETRIABLE = BY_PROTOCOL | UNANSWERED | _STALE_METADATA


def is_disconnect(error: KafkaError) -> bool:
    """Return whether an error that a client reports by its callback is a lost connection."""
    if error.code() == KafkaError._AUTHENTICATION:
        # librdkafka gives this code to every failed SASL request. Only the text has the cause.
        return any(KafkaError(code).str() in error.str() for code in UNANSWERED)
    return error.code() in (KafkaError._TRANSPORT, KafkaError._ALL_BROKERS_DOWN)


def is_retriable(error: KafkaError) -> bool:
    # A conflict with another call of the same client is flagged as retriable, but would stay.
    if error.fatal() or error.code() == KafkaError._CONFLICT:
        return False
    return error.retriable() or error.code() in _RETRIABLE
