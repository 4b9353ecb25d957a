/* Schema of ListTransactions (API key 66). See message.h for the format. */
#include "protocols/kafka/message.h"

static const struct kafka_field request[] = {
    KAFKA_ARRAY("StateFilters", STRING, 0, KAFKA_ALL, NULL),
    KAFKA_ARRAY("ProducerIdFilters", I64, 0, KAFKA_ALL, NULL),
    KAFKA_FIELD("DurationFilter", I64, 1, KAFKA_ALL),
    KAFKA_NULLABLE("TransactionalIdPattern", ONE, STRING, 2, KAFKA_ALL, 2, NULL),
    KAFKA_END,
};

static const struct kafka_field response_states[] = {
    KAFKA_FIELD("TransactionalId", STRING, 0, KAFKA_ALL),
    KAFKA_FIELD("ProducerId", I64, 0, KAFKA_ALL),
    KAFKA_FIELD("TransactionState", STRING, 0, KAFKA_ALL),
    KAFKA_END,
};

static const struct kafka_field response[] = {
    KAFKA_FIELD("ThrottleTimeMs", I32, 0, KAFKA_ALL),
    KAFKA_FIELD("ErrorCode", I16, 0, KAFKA_ALL),
    KAFKA_ARRAY("UnknownStateFilters", STRING, 0, KAFKA_ALL, NULL),
    KAFKA_ARRAY("TransactionStates", STRUCT, 0, KAFKA_ALL, response_states),
    KAFKA_END,
};

const struct kafka_message kafka_list_transactions_request = {"ListTransactionsRequest", 0, request};
const struct kafka_message kafka_list_transactions_response = {"ListTransactionsResponse", 0, response};
