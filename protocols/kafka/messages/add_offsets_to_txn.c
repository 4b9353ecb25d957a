/* Schema of AddOffsetsToTxn (API key 25), which adds a group to a transaction. See message.h for the
 * format. */
#include "protocols/kafka/message.h"

static const struct kafka_field request[] = {
    KAFKA_FIELD("TransactionalId", STRING, 0, KAFKA_ALL),
    KAFKA_FIELD("ProducerId", I64, 0, KAFKA_ALL),
    KAFKA_FIELD("ProducerEpoch", I16, 0, KAFKA_ALL),
    KAFKA_FIELD("GroupId", STRING, 0, KAFKA_ALL),
    KAFKA_END,
};

static const struct kafka_field response[] = {
    KAFKA_FIELD("ThrottleTimeMs", I32, 0, KAFKA_ALL),
    KAFKA_FIELD("ErrorCode", I16, 0, KAFKA_ALL),
    KAFKA_END,
};

const struct kafka_message kafka_add_offsets_to_txn_request = {"AddOffsetsToTxnRequest", 3, request};
const struct kafka_message kafka_add_offsets_to_txn_response = {"AddOffsetsToTxnResponse", 3, response};
