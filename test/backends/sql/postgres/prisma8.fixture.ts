// Does what "prisma db update" does, and prints its operations. Jest cannot load Prisma's control API.
import { load } from '../../../support/orms/install';
import { prisma8Contract } from '../../../support/orms/prisma8';

async function main([connection, mode, migrationsDir]: string[]): Promise<void> {
  const control = load('@prisma/orm-postgres/control').createPostgresControlClient({ connection });
  const answerQuestions = async (questions: unknown[]) => questions.map(() => undefined);
  const result = await control.dbUpdate({ contract: prisma8Contract(), mode, answerQuestions, migrationsDir });
  await control.close();

  if (!result.ok) throw new Error(JSON.stringify(result.failure));
  for (const { label } of result.value.plan.operations) console.log(label);
}

void main(process.argv.slice(2));
