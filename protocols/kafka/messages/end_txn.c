/* Schema of EndTxn (API key 26), which commits or aborts. See message.h for the format. */
#include "protocols/kafka/message.h"

static const struct kafka_field request[] = {
    KAFKA_FIELD("TransactionalId", STRING, 0, KAFKA_ALL),
    KAFKA_FIELD("ProducerId", I64, 0, KAFKA_ALL),
    KAFKA_FIELD("ProducerEpoch", I16, 0, KAFKA_ALL),
    KAFKA_FIELD("Committed", BOOL, 0, KAFKA_ALL),
    KAFKA_END,
};

static const struct kafka_field response[] = {
    KAFKA_FIELD("ThrottleTimeMs", I32, 0, KAFKA_ALL),
    KAFKA_FIELD("ErrorCode", I16, 0, KAFKA_ALL),
    KAFKA_FIELD("ProducerId", I64, 5, KAFKA_ALL),
    KAFKA_FIELD("ProducerEpoch", I16, 5, KAFKA_ALL),
    KAFKA_END,
};

const struct kafka_message kafka_end_txn_request = {"EndTxnRequest", 3, request};
const struct kafka_message kafka_end_txn_response = {"EndTxnResponse", 3, response};
