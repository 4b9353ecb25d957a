"""A class for each library. add(n) stores item n and may be repeated; verify(count) queries the first items."""

import math
import operator
import struct
from typing import Annotated, TypedDict

import redis_om
from langchain_core.embeddings import Embeddings
from langchain_redis import RedisVectorStore
from langgraph.checkpoint.redis import RedisSaver
from langgraph.graph import START, StateGraph
from langgraph.store.redis import RedisStore
from redis.commands.search import reducers
from redis.commands.search.aggregation import AggregateRequest
from redis.commands.search.field import GeoField, NumericField, TagField, TextField, VectorField
from redis.commands.search.index_definition import IndexDefinition
from redis.commands.search.query import Query
from redisvl.index import SearchIndex
from redisvl.query import CountQuery, FilterQuery, TextQuery, VectorQuery, VectorRangeQuery
from redisvl.query.filter import Num, Tag

ANGLE = 0.1  # between the vectors of consecutive items


def equal(actual, expected):
    assert actual == expected, f"{actual!r} instead of {expected!r}"


def parity(n):
    return "odd" if n % 2 else "even"


def odd(count):
    return list(range(1, count, 2))


def text(n):
    return f"{'running shoes' if n % 2 else 'wool socks'} {n}"


def vector(n):
    return [math.cos(n * ANGLE), math.sin(n * ANGLE)]


def blob(n):
    return struct.pack("<2f", *vector(n))


class NumberEmbeddings(Embeddings):
    """Embeds the number in a text."""

    def embed_query(self, text):
        return vector(sum(int(word) for word in text.split() if word.isdigit()))

    def embed_documents(self, texts):
        return [self.embed_query(text) for text in texts]


class RedisPy:
    def __init__(self, connect):
        self.client = connect()
        self.index = self.client.ft("py")
        fields = [TextField("text"), TagField("parity"), NumericField("n"), GeoField("place")]
        fields.append(VectorField("v", "FLAT", {"TYPE": "FLOAT32", "DIM": 2, "DISTANCE_METRIC": "L2"}))
        self.index.create_index(fields, definition=IndexDefinition(prefix=["py:"]))

    def add(self, n):
        item = {"text": text(n), "parity": parity(n), "n": n, "place": f"{n},0", "v": blob(n)}
        self.client.hset(f"py:{n}", mapping=item)

    def find(self, query, **params):
        result = self.index.search(Query(query).sort_by("n").return_field("n").paging(0, 100), params or None)
        return [int(document.n) for document in result.docs]

    def verify(self, count):
        equal(self.find("run shoe"), odd(count))
        equal(self.find("@parity:{even} @n:[(0 4]"), [2, 4])
        equal(self.find("@place:[2 0 120 km]"), [1, 2, 3])
        equal(self.find("*=>[KNN 2 @v $v]", v=blob(count)), [count - 2, count - 1])
        sums = AggregateRequest("shoes").group_by("@parity", reducers.sum("@n"))
        equal([int(row[-1]) for row in self.index.aggregate(sums).rows], [sum(odd(count))])
        equal(int(self.index.info()["num_docs"]), count)


class RedisOm:
    def __init__(self, connect):
        client = connect(decode_responses=True)

        class Product(redis_om.HashModel, index=True):
            n: int = redis_om.Field(index=True, sortable=True)
            text: str = redis_om.Field(index=True, full_text_search=True)

            class Meta:
                database = client

        class Order(redis_om.JsonModel, index=True):
            n: int = redis_om.Field(index=True, sortable=True)
            labels: list[str] = redis_om.Field(index=True)

            class Meta:
                database = client

        self.product, self.order = Product, Order
        redis_om.Migrator(conn=client).run()

    def add(self, n):
        self.product(pk=str(n), n=n, text=text(n)).save()
        self.order(pk=str(n), n=n, labels=[parity(n), f"user-{n}@example.com"]).save()

    def verify(self, count):
        product, order = self.product, self.order
        equal([p.n for p in product.find(product.text % "shoes").sort_by("n").all()], odd(count))
        equal(product.find((product.n < 1) | (product.n >= 3)).count(), count - 2)
        equal([o.n for o in order.find(order.labels << ["odd"]).sort_by("-n").all()], odd(count)[::-1])
        equal(order.find(order.labels << ["user-2@example.com"]).first().n, 2)


class RedisVl:
    def __init__(self, connect):
        fields = [
            {"name": "text", "type": "text"},
            {"name": "parity", "type": "tag"},
            {"name": "n", "type": "numeric"},
            {"name": "v", "type": "vector", "attrs": {"algorithm": "hnsw", "dims": 2, "distance_metric": "cosine"}},
        ]
        schema = {"index": {"name": "vl", "prefix": "vl", "storage_type": "json"}, "fields": fields}
        client = connect(protocol=2)  # RedisVL's own default; its cluster code cannot read RESP3
        SearchIndex.from_dict(schema, redis_client=client).create()
        self.index = SearchIndex.from_existing("vl", redis_client=client)

    def add(self, n):
        self.index.load([{"text": text(n), "parity": parity(n), "n": n, "v": vector(n)}], keys=[f"vl:{n}"])

    def find(self, query):
        return [int(row["id"].removeprefix("vl:")) for row in self.index.query(query)]

    def verify(self, count):
        is_odd = Tag("parity") == "odd"
        equal(self.index.query(CountQuery(Num("n") >= 1)), count - 1)
        equal(self.find(FilterQuery(is_odd, sort_by="n", num_results=count)), odd(count))
        equal(self.find(VectorQuery(vector(0), "v", filter_expression=is_odd, num_results=3)), [1, 3, 5])
        equal(self.find(VectorRangeQuery(vector(0), "v", distance_threshold=1 - math.cos(2.5 * ANGLE))), [0, 1, 2])
        equal(sorted(self.find(TextQuery("shoes", "text", stopwords=None, num_results=count))), odd(count))


class LangChainVectorStore:
    def __init__(self, connect):
        metadata = [{"name": "parity", "type": "tag"}]
        self.store = RedisVectorStore(
            NumberEmbeddings(), index_name="chain", redis_client=connect(), metadata_schema=metadata
        )

    def add(self, n):
        self.store.add_texts([text(n), "deleted"], [{"parity": parity(n)}] * 2, keys=[str(n), "deleted"])
        self.store.delete(["deleted"])

    def verify(self, count):
        found = self.store.similarity_search("0", k=count, filter=Tag("parity") == "odd")
        equal([document.page_content for document in found], [text(n) for n in odd(count)])
        ((nearest, distance),) = self.store.similarity_search_with_score(str(count), k=1)
        equal(nearest.page_content, text(count - 1))
        assert math.isclose(distance, 1 - math.cos(ANGLE), abs_tol=1e-5), distance


class State(TypedDict):
    n: int
    texts: Annotated[dict, operator.or_]


class LangGraphCheckpointer:
    def __init__(self, connect):
        self.saver = RedisSaver(redis_client=connect())
        self.saver.setup()
        graph = StateGraph(State).add_node("describe", lambda state: {"texts": {text(state["n"]): state["n"]}})
        self.graph = graph.add_edge(START, "describe").compile(checkpointer=self.saver)

    def add(self, n):
        self.graph.invoke({"n": n}, {"configurable": {"thread_id": f"thread-{parity(n)}"}})
        self.saver.delete_thread("thread-even")

    def verify(self, count):
        thread = {"configurable": {"thread_id": "thread-odd"}}
        equal(self.graph.get_state(thread).values["texts"], {text(n): n for n in odd(count)})
        finished = [state.values["n"] for state in self.graph.get_state_history(thread) if not state.next]
        equal(list(dict.fromkeys(finished)), odd(count)[::-1])
        equal(list(self.saver.list({"configurable": {"thread_id": "thread-even"}})), [])


class LangGraphStore:
    def __init__(self, connect):
        self.store = RedisStore(connect(), index={"dims": 2, "embed": NumberEmbeddings(), "fields": ["text"]})
        self.store.setup()

    def add(self, n):
        self.store.put(("items", parity(n)), f"item-{n}", {"text": text(n), "n": n})

    def verify(self, count):
        equal(self.store.get(("items", "even"), "item-2").value["text"], text(2))
        equal(sorted(item.value["n"] for item in self.store.search(("items", "odd"), limit=count)), odd(count))
        equal([item.value["n"] for item in self.store.search(("items", "odd"), query="0", limit=2)], [1, 3])
        equal(sorted(self.store.list_namespaces()), [("items", "even"), ("items", "odd")])


CLUSTER_LIBRARIES = (RedisPy, RedisVl, LangGraphCheckpointer, LangGraphStore)
LIBRARIES = (*CLUSTER_LIBRARIES, RedisOm, LangChainVectorStore)  # these two accept no cluster client
