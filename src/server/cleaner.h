/* The thread that compacts topics, on leaders and followers: cleaner.c. */
#ifndef GM_SERVER_CLEANER_H
#define GM_SERVER_CLEANER_H

struct kafka_front;
struct kafka_cleaner;

struct kafka_cleaner *kafka_cleaner_start(struct kafka_front *f);
/* Ends a pass under way and waits for the thread. NULL is fine. */
void kafka_cleaner_stop(struct kafka_cleaner *c);

#endif
