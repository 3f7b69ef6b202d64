// Runs Redis scripts on Lua 5.1, the version that Redis embeds, compiled to WebAssembly.
import { LUA_GLOBALSINDEX, LUA_REGISTRYINDEX, LuaApi, LuaType } from 'wasmoon-lua5.1';

export type Reply = string | number | null | Error | { readonly ok: string } | readonly Reply[];

const PRELUDE = `
redis = { pcall = command, error_reply = function(err) return { err = err } end }
function redis.call(...)
  local reply = command(...)
  if type(reply) == 'table' and reply.err then error(reply) end
  return reply
end`;

const BUFFER_SIZE = 1 << 16;

/** The raw C API of Lua. It is used directly, because the wrappers of wasmoon-lua5.1 are several times slower. */
let lua: any;
let buffer: number;
let state: number;
let command: (...args: string[]) => Reply;
/** The registry index of each compiled script. */
const scripts = new Map<string, number>();

export async function prepareLua(): Promise<void> {
  if (lua) return;
  lua = (await LuaApi.initialize()).module;
  buffer = lua._malloc(BUFFER_SIZE);
  lua._luaL_openlibs((state = lua._luaL_newstate()));
  const onCommand = (): number => {
    const text = (index: number): string =>
      lua._lua_type(state, index) === LuaType.Number ? String(lua._lua_tonumber(state, index)) : String(read(index));
    push(command(...Array.from({ length: lua._lua_gettop(state) }, (_, i) => text(i + 1))));
    return 1;
  };
  lua._lua_pushcclosure(state, lua.addFunction(onCommand, 'ii'), 0);
  lua._lua_setfield(state, LUA_GLOBALSINDEX, pointerTo('command'));
  evaluate(PRELUDE, [], [], () => null);
}

/** Runs a script like `EVAL`. @param run - executes a command of the script */
export function evaluate(script: string, keys: string[], args: string[], run: typeof command): Reply {
  command = run;
  if (!scripts.has(script)) {
    if (lua._luaL_loadstring(state, pointerTo(script)) !== 0) throw new Error(String(read(-1)));
    scripts.set(script, lua._luaL_ref(state, LUA_REGISTRYINDEX));
  }
  for (const [name, list] of Object.entries({ KEYS: keys, ARGV: args })) {
    push(list);
    lua._lua_setfield(state, LUA_GLOBALSINDEX, pointerTo(name));
  }
  lua._lua_rawgeti(state, LUA_REGISTRYINDEX, scripts.get(script)!);
  const hasFailed = lua._lua_pcall(state, 0, 1, 0) !== 0;
  const reply = read(-1);
  lua._lua_settop(state, 0);
  return hasFailed ? new Error(String(reply)) : reply;
}

function pointerTo(text: string): number {
  lua.stringToUTF8(text, buffer, BUFFER_SIZE);
  return buffer;
}

/** Converts a reply to a Lua value, by the rules of Redis. */
function push(reply: Reply): void {
  if (reply === null) return lua._lua_pushboolean(state, 0);
  if (typeof reply === 'number') return lua._lua_pushnumber(state, reply);
  if (typeof reply === 'string')
    return lua._lua_pushlstring(state, buffer, lua.stringToUTF8(reply, buffer, BUFFER_SIZE));
  lua._lua_createtable(state, 0, 0);
  for (const [key, value] of Object.entries(reply instanceof Error ? { err: reply.message } : reply)) {
    push(value);
    if (Array.isArray(reply)) lua._lua_rawseti(state, -2, Number(key) + 1);
    else lua._lua_setfield(state, -2, pointerTo(key));
  }
}

/** Converts a Lua value to a reply, by the rules of Redis. */
function read(index: number): Reply {
  const type = lua._lua_type(state, index);
  if (type === LuaType.Number) return Math.trunc(lua._lua_tonumber(state, index));
  if (type === LuaType.String) {
    const start = lua._lua_tolstring(state, index, 0);
    return lua.UTF8ToString(start, lua._lua_objlen(state, index), true); // `true` reads past a NUL character
  }
  if (type !== LuaType.Table) return lua._lua_toboolean(state, index) ? 1 : null;
  const pop = (): Reply => [read(-1), lua._lua_settop(state, -2)][0] as Reply;
  lua._lua_getfield(state, index, pointerTo('err'));
  const error = pop();
  if (error !== null) return new Error(String(error));
  return Array.from(
    { length: lua._lua_objlen(state, index) },
    (_, i) => (lua._lua_rawgeti(state, index, i + 1), pop()),
  );
}
