/* Topics with one or two replicas, and one that is trimmed. They are created after the random faults, which could
 * destroy them. Main thread. */
#ifndef GM_TESTS_SIM_FEATURES_SMALL_TOPICS_H
#define GM_TESTS_SIM_FEATURES_SMALL_TOPICS_H

/* Writes a few items to each, and creates them the first time. */
void small_topics_write(void);
/* Deletes the older records of the trimmed topic. */
void small_topics_trim(void);
void small_topics_verify(const char *when);

#endif
