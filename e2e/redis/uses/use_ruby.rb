# frozen_string_literal: true

require 'logger'
require 'redis'

URL = "redis://127.0.0.1:#{ENV.fetch('REDIS_PORT')}"
OTHER_URL = "redis://127.0.0.1:#{ENV.fetch('REDIS_OTHER_PORT')}"
REDIS = Redis.new(url: URL)

def expect(got, want)
  raise "got #{got.inspect}, want #{want.inspect}" unless got == want
end

def count_visit(batch)
  batch.incr('hits')
  batch.expire('hits', 600)
  batch.set('last', 'alice')
end

def strings
  REDIS.set('name', 'alice', ex: 600)
  expect REDIS.get('name'), 'alice'
  expect REDIS.pipelined { |batch| count_visit(batch) }, [1, true, 'OK']
end

def multi
  expect REDIS.multi { |batch| count_visit(batch) }, [1, true, 'OK']
  expect REDIS.mget('hits', 'last'), %w[1 alice]
end

def cache_store
  require 'active_support'
  require 'active_support/cache'
  ActiveSupport::Cache.lookup_store(:redis_cache_store, url: URL, read_timeout: 30)
end

def rails_cache
  cache = cache_store
  expect [cache.fetch('price', expires_in: 600) { 1 }, cache.fetch('price') { 2 }], [1, 1]
  expect [cache.increment('hits'), cache.increment('hits', 2, expires_in: 600)], [1, 3]

  cache.write_multi('page:1' => 'a', 'page:2' => 'b')
  expect cache.read_multi('page:1', 'page:2'), { 'page:1' => 'a', 'page:2' => 'b' }
  cache.delete_matched('page:*')
  expect REDIS.keys.sort, %w[hits price]
end

def rack_attack
  store = cache_store
  require 'rack/attack'
  Rack::Attack.cache.store = store
  # The period is so long that no run crosses its end.
  Rack::Attack.throttle('by address', limit: 2, period: 10**9, &:ip)

  browser = Rack::MockRequest.new(Rack::Attack.new(->(_) { [200, {}, []] }))
  statuses = %w[192.0.2.1 192.0.2.1 192.0.2.1 192.0.2.2].map { |ip| browser.get('/', 'REMOTE_ADDR' => ip).status }
  expect statuses, [200, 200, 429, 200]
end

def cable_server(url)
  config = ActionCable::Server::Configuration.new
  config.cable = { adapter: 'redis', url: url }.with_indifferent_access
  config.logger = Logger.new($stderr)
  ActionCable::Server::Base.new(config: config)
end

def action_cable
  require 'active_support/all'
  require 'action_cable'

  events = Queue.new
  cable_server(URL).pubsub.subscribe('room', ->(message) { events << message }, -> { events << :subscribed })
  expect events.pop, :subscribed

  cable_server(OTHER_URL).broadcast('room', { text: 'hello' })
  expect events.pop, '{"text":"hello"}'
end

def sidekiq
  require 'sidekiq'
  require 'sidekiq/api'
  Sidekiq.redis = { url: URL }

  Sidekiq::Client.push('class' => 'Mailer', 'args' => ['alice'])
  expect Sidekiq::Queue.new.map(&:args), [['alice']]
end

send(ARGV.fetch(0))
