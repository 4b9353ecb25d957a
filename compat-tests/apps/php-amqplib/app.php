<?php
// php-amqplib: app.php HOST PORT publishes and consumes as applications do, and asserts what came of it.
require 'PhpAmqpLib/autoload.php';

use PhpAmqpLib\Channel\AMQPChannel;
use PhpAmqpLib\Connection\AMQPStreamConnection;
use PhpAmqpLib\Exception\{AMQPBasicCancelException, AMQPProtocolChannelException};
use PhpAmqpLib\Message\AMQPMessage;
use PhpAmqpLib\Wire\{AMQPDecimal, AMQPTable};

const LIMIT_S = 60;

function same(mixed $got, mixed $want): void
{
    if ($got != $want) {
        throw new Exception('got ' . json_encode($got) . ', expected ' . json_encode($want));
    }
}

function error_of(callable $action): ?string
{
    try {
        $action();
        return null;
    } catch (Exception $e) {
        return $e::class;
    }
}

function consume(AMQPChannel $ch, string $queue, int $count): array
{
    $got = new ArrayObject();
    $ch->basic_qos(0, 10, false);
    $ch->basic_consume($queue, callback: function (AMQPMessage $message) use ($got) {
        $got[] = $message;
        $message->ack();
    });
    while (count($got) < $count) {
        $ch->wait(timeout: LIMIT_S);
    }
    return (array) $got;
}

function batches(AMQPChannel $ch, string $queue): void
{
    $sent = ['', str_repeat('x', 300000), ...array_map('strval', range(1, 500))];
    $returns = new ArrayObject();
    $ch->confirm_select();
    $ch->set_return_listener(fn ($code) => $returns->append($code));
    foreach ($sent as $body) {
        $ch->batch_basic_publish(new AMQPMessage($body), '', $queue);
    }
    $ch->publish_batch();
    $ch->basic_publish(new AMQPMessage('m'), '', "$queue-missing", true);
    $ch->wait_for_pending_acks_returns(LIMIT_S);
    same((array) $returns, [312]);
    same(array_column(consume($ch, $queue, count($sent)), 'body'), $sent);
}

function tables(AMQPChannel $ch, string $queue): void
{
    $table = new AMQPTable(['long' => 1 << 40, 'list' => [-1, ['a' => true]], 'time' => new DateTime('@1700000000')]);
    $table->set('decimal', new AMQPDecimal(125, 2));
    $table->set('short', 7, AMQPTable::T_INT_SHORT);
    $ch->queue_bind($queue, 'amq.headers', arguments: $table);
    $ch->basic_publish(new AMQPMessage('other'), 'amq.headers');
    $ch->basic_publish(new AMQPMessage('m', ['application_headers' => $table]), 'amq.headers');
    same(consume($ch, $queue, 1)[0]->get('application_headers')->getNativeData(), $table->getNativeData());
}

function transactions(AMQPChannel $ch, string $queue): void
{
    $ch->tx_select();
    foreach (['tx_rollback', 'tx_commit'] as $end) {
        $ch->basic_publish(new AMQPMessage($end), '', $queue);
        $ch->$end();
    }
    same($ch->basic_get($queue, true)->body, 'tx_commit');
}

function errors(AMQPChannel $ch, string $queue): void
{
    $ch->basic_consume($queue);
    $ch->getConnection()->channel()->queue_delete($queue);
    same(error_of(fn () => $ch->wait(timeout: LIMIT_S)), AMQPBasicCancelException::class);
    same(error_of(fn () => $ch->basic_get($queue)), AMQPProtocolChannelException::class);
}

$status = 0;
foreach (['batches', 'tables', 'transactions', 'errors'] as $check) {
    try {
        $connection = new AMQPStreamConnection($argv[1], $argv[2], 'guest', 'guest', read_write_timeout: LIMIT_S);
        $ch = $connection->channel();
        $check($ch, $ch->queue_declare(exclusive: true)[0]);
        $connection->close();
        echo "ok $check\n";
    } catch (Exception $e) {
        echo "not ok $check\n    {$e->getMessage()}\n";
        $status = 1;
    }
}
exit($status);
