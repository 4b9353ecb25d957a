/* Schema of DescribeTransactions (API key 65). See message.h for the format. */
#include "protocols/kafka/message.h"

static const struct kafka_field request[] = {
    KAFKA_ARRAY("TransactionalIds", STRING, 0, KAFKA_ALL, NULL),
    KAFKA_END,
};

static const struct kafka_field response_topics[] = {
    KAFKA_FIELD("Topic", STRING, 0, KAFKA_ALL),
    KAFKA_ARRAY("Partitions", I32, 0, KAFKA_ALL, NULL),
    KAFKA_END,
};

static const struct kafka_field response_states[] = {
    KAFKA_FIELD("ErrorCode", I16, 0, KAFKA_ALL),
    KAFKA_FIELD("TransactionalId", STRING, 0, KAFKA_ALL),
    KAFKA_FIELD("TransactionState", STRING, 0, KAFKA_ALL),
    KAFKA_FIELD("TransactionTimeoutMs", I32, 0, KAFKA_ALL),
    KAFKA_FIELD("TransactionStartTimeMs", I64, 0, KAFKA_ALL),
    KAFKA_FIELD("ProducerId", I64, 0, KAFKA_ALL),
    KAFKA_FIELD("ProducerEpoch", I16, 0, KAFKA_ALL),
    KAFKA_ARRAY("Topics", STRUCT, 0, KAFKA_ALL, response_topics),
    KAFKA_END,
};

static const struct kafka_field response[] = {
    KAFKA_FIELD("ThrottleTimeMs", I32, 0, KAFKA_ALL),
    KAFKA_ARRAY("TransactionStates", STRUCT, 0, KAFKA_ALL, response_states),
    KAFKA_END,
};

const struct kafka_message kafka_describe_transactions_request = {"DescribeTransactionsRequest", 0, request};
const struct kafka_message kafka_describe_transactions_response = {"DescribeTransactionsResponse", 0,
                                                                   response};
