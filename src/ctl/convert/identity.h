/* Converts the OAuth 2 and certificate principal settings of Kafka and RabbitMQ. */
#ifndef GM_CTL_CONVERT_IDENTITY_H
#define GM_CTL_CONVERT_IDENTITY_H

#include "ctl/convert/conversion.h"

void kafka_identity_convert(struct conversion *c);
void rabbitmq_identity_convert(struct conversion *c);

#endif
