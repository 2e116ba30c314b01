/* SPDX-License-Identifier: Apache-2.0 */
/* A doubly linked list. The links are members of the caller's structs. The list is a ring through its head, a link
 * that belongs to no item. Not thread-safe. */
#ifndef BASE_LIST_H
#define BASE_LIST_H

#include <stdbool.h>
#include <stddef.h>

struct list {
    struct list *next, *previous;
};

static inline void list_init(struct list *head)
{
    head->next = head->previous = head;
}

static inline bool list_is_empty(const struct list *head)
{
    return head->next == head;
}

static inline void list_append(struct list *head, struct list *item)
{
    item->previous = head->previous;
    item->next = head;
    head->previous->next = item;
    head->previous = item;
}

/* Does nothing if item is not in a list (after list_init or list_remove). */
static inline void list_remove(struct list *item)
{
    item->previous->next = item->next;
    item->next->previous = item->previous;
    list_init(item);
}

/* NULL if the list is empty. */
static inline struct list *list_first(const struct list *head)
{
    return head->next == head ? NULL : head->next;
}

/* Loops over the links of a list. The body may remove, move or free the current item, but no other. */
#define LIST_EACH(item, head)                                                                                          \
    for (struct list *item = (head)->next, *item##_next = item->next; item != (head);                                  \
         item = item##_next, item##_next = item->next)

#endif
